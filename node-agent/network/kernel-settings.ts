/** The sysctls that the pod network needs on the host. They are set at run time only. */
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { DOCKER_BRIDGE, isPodNetworkLink } from './names.ts'

const FORWARDING = '/proc/sys/net/ipv4/ip_forward'

export async function allowForwarding(): Promise<void> {
  if ((await readFile(FORWARDING, 'utf8')).trim() !== '1') await writeFile(FORWARDING, '1')
}

const MTU_PROBING = '/proc/sys/net/ipv4/tcp_mtu_probing'

/** Lets the host's TCP connections recover, by sending smaller segments, if a path silently drops large packets. */
export async function enableMtuProbing(): Promise<void> {
  if ((await readFile(MTU_PROBING, 'utf8')).trim() === '0') await writeFile(MTU_PROBING, '1')
}

const SETTINGS = '/proc/sys/net/ipv4/conf'

/** Sets `route_localnet` on the pod network's links. The `guard` chain drops packets addressed directly to loopback. */
export async function allowLoopback(isAllowed: boolean, withDocker = false): Promise<void> {
  const isOurs = (link: string) => isPodNetworkLink(link) || (withDocker && link === DOCKER_BRIDGE)
  const wanted = isAllowed ? '1' : '0'
  for (const link of (await readdir(SETTINGS)).filter(isOurs)) {
    const file = `${SETTINGS}/${link}/route_localnet`
    const now = await readFile(file, 'utf8').catch(() => wanted) // the link has gone
    if (now.trim() !== wanted) await writeFile(file, wanted)
  }
}
