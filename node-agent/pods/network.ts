/** The Docker network for pods, which uses the machine's range of the pod network. */
import type { NetworkInspectInfo } from 'dockerode'
import { rangeText } from '../../crds/subnet/ipv4-range.ts'
import { gatewayOf } from '../../crds/subnet/subnet-network.ts'
import { splitRange } from '../network/docker/settings.ts'
import type { OwnRange } from '../network/index.ts'
import { BRIDGE } from '../network/names.ts'
import { POD_NETWORK } from './container-options.ts'
import type { Engine } from './engine.ts'

/** Rejects while pods still use the machine's previous range. */
export async function ensureNetwork({ docker }: Engine, own: OwnRange): Promise<void> {
  const filters = JSON.stringify({ name: [`^${POD_NETWORK}$`] })
  const [found] = await docker.listNetworks({ filters })
  const { pods } = splitRange(own.range) ?? {}
  // Either size is kept, so that turning the Docker overlay on or off restarts no pod.
  if (found !== undefined && [own.range, pods && rangeText(pods)].includes(rangeOf(found) ?? '')) return
  if (own.docker === own.range)
    throw new Error(`Docker's default bridge has all of ${own.range}; remove its bip setting and use --docker-overlay`)
  const config =
    own.docker && pods
      ? { Subnet: rangeText(pods), Gateway: gatewayOf(pods) }
      : { Subnet: own.range, Gateway: own.gateway }
  if (found !== undefined) await docker.getNetwork(found.Id).remove()
  await docker.createNetwork({
    Name: POD_NETWORK,
    Driver: 'bridge',
    CheckDuplicate: true,
    IPAM: { Config: [config] },
    Options: {
      'com.docker.network.bridge.name': BRIDGE,
      'com.docker.network.driver.mtu': String(own.mtu),
      // The agent's own rules masquerade, and exempt traffic within the pod network.
      'com.docker.network.bridge.enable_ip_masquerade': 'false',
    },
  })
}

function rangeOf({ IPAM }: NetworkInspectInfo): string | undefined {
  return IPAM?.Config?.[0]?.Subnet
}
