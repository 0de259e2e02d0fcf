/** Writes flannel's subnet.env, for scripts that start containers. */
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { type Ipv4Range, parseEnclosingRange, rangeText } from '../../crds/subnet/ipv4-range.ts'
import { gatewayOf } from '../../lib/domain/network/subnet-network.ts'

const FILE = '/run/flannel/subnet.env'

export interface SubnetEnv {
  readonly network: Ipv4Range
  readonly own: Ipv4Range
  readonly mtu: number
  readonly isMasqueraded: boolean
}

export function subnetEnvText({ network, own, mtu, isMasqueraded }: SubnetEnv): string {
  const lines = [
    `FLANNEL_NETWORK=${rangeText(network)}`,
    `FLANNEL_SUBNET=${gatewayOf(own)}/${own.length}`,
    `FLANNEL_MTU=${mtu}`,
    `FLANNEL_IPMASQ=${isMasqueraded}`,
  ]
  return `${lines.join('\n')}\n`
}

export function parseSubnetEnvRange(text: string | undefined): string | undefined {
  const [, subnet = ''] = /^FLANNEL_SUBNET=(\S+)$/m.exec(text ?? '') ?? []
  const range = parseEnclosingRange(subnet)
  return range && rangeText(range)
}

export async function readSubnetEnv(): Promise<string | undefined> {
  return readFile(FILE, 'utf8').catch(() => undefined)
}

/** Replaces the file atomically. */
export async function writeSubnetEnv(text: string): Promise<void> {
  if ((await readSubnetEnv()) === text) return
  await mkdir(dirname(FILE), { recursive: true })
  await writeFile(`${FILE}.new`, text)
  await rename(`${FILE}.new`, FILE)
}

export async function removeSubnetEnv(): Promise<void> {
  await rm(FILE, { force: true })
}
