/** The Docker network for pods, which uses the machine's range of the pod network. */
import type { NetworkInspectInfo } from 'dockerode'
import type { OwnRange } from '../network/index.ts'
import { BRIDGE } from '../network/names.ts'
import { POD_NETWORK } from './container-options.ts'
import type { Engine } from './engine.ts'

/** Rejects while pods still use the machine's previous range. */
export async function ensureNetwork({ docker }: Engine, own: OwnRange): Promise<void> {
  const filters = JSON.stringify({ name: [`^${POD_NETWORK}$`] })
  const [found] = await docker.listNetworks({ filters })
  if (found !== undefined && rangeOf(found) === own.range) return
  if (found !== undefined) await docker.getNetwork(found.Id).remove()
  await docker.createNetwork({
    Name: POD_NETWORK,
    Driver: 'bridge',
    CheckDuplicate: true,
    IPAM: { Config: [{ Subnet: own.range, Gateway: own.gateway }] },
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
