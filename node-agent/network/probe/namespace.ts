/**
 * A network namespace that is wired like a pod's, and UDP sockets inside it. A helper process creates both, passes the sockets
 * to the agent and exits. The sockets alone keep the namespace alive, so it costs no process and disappears with the agent.
 */
// biome-ignore lint/style/noRestrictedImports: keeps a helper process in a network namespace
import { type ChildProcess, spawn } from 'node:child_process'
import type { Socket } from 'node:dgram'
import { existsSync } from 'node:fs'
import { run, runOrThrow, toolEnv } from '../../../lib/os/command.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { BRIDGE, PROBE_LINK } from '../names.ts'

export interface NamespaceConfig {
  readonly address: string
  readonly gateway: string
  readonly mtu: number
  readonly dnsAddress: string
}

/** A bridge without an address of its own takes the lowest one of its ports, which this never is. */
const HOST_MAC = 'fe:ff:ff:ff:ff:fe'
/** Fixed, so that the machine's neighbor cache stays valid when the agent restarts. */
const PROBE_MAC = '02:f1:07:11:1a:01'
const OPTIONS = { timeoutMs: 30_000 }

const HELPER = `
process.on('disconnect', () => process.exit())
for (const port of process.argv.slice(1)) {
  const socket = require('node:dgram').createSocket('udp4')
  socket.bind(Number(port), () => process.send(port, socket))
}`

/** Resolves with one socket for each port. Close all of them to remove the namespace. */
export async function openNamespace(
  wiring: NamespaceConfig,
  ports: readonly number[],
  signal: AbortSignal,
): Promise<ReadonlyMap<number, Socket>> {
  const sockets = new Map<number, Socket>()
  const argv = ['--net', '--', process.execPath, '-e', HELPER, ...ports.map(String)]
  const helper = spawn('unshare', argv, { env: toolEnv, cwd: '/', stdio: ['ignore', 'ignore', 'pipe', 'ipc'] })
  const closed = new Promise((resolve) => helper.once('close', resolve))
  try {
    await withDeadline(signal, OPTIONS.timeoutMs, () => receive(helper, sockets, ports.length))
    await wire(String(helper.pid), wiring)
    return sockets
  } catch (error) {
    helper.removeAllListeners('message').on('message', (_, late) => (late as Socket | undefined)?.close())
    for (const socket of sockets.values()) socket.close()
    throw error
  } finally {
    helper.kill('SIGKILL')
    await closed
  }
}

function receive(helper: ChildProcess, sockets: Map<number, Socket>, count: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let stderr = ''
    helper.stderr?.on('data', (chunk: Buffer) => {
      stderr = `${stderr}${chunk}`.slice(0, 500)
    })
    helper.on('error', reject).once('close', () => reject(new Error(stderr.trim() || 'the helper process exited')))
    helper.on('message', (port, handle) => {
      // A failed send is a lost probe, which is counted anyway.
      sockets.set(
        Number(port),
        (handle as Socket).on('error', () => undefined),
      )
      if (sockets.size === count) resolve()
    })
  })
}

async function wire(pid: string, { address, gateway, mtu }: NamespaceConfig): Promise<void> {
  await removeLink()
  const peer = `peer name eth0 address ${PROBE_MAC} mtu ${mtu} netns ${pid}`
  await runOrThrow('ip', `link add ${PROBE_LINK} address ${HOST_MAC} mtu ${mtu} type veth ${peer}`.split(' '), OPTIONS)
  const lines = [
    `address add ${address}/32 dev eth0`,
    'link set eth0 up',
    `neigh add ${gateway} lladdr ${HOST_MAC} dev eth0 nud permanent`,
    `route add default via ${gateway} dev eth0 onlink`,
  ]
  await runOrThrow('nsenter', ['-t', pid, '-n', '--', 'ip', '-batch', '-'], {
    ...OPTIONS,
    input: `${lines.join('\n')}\n`,
  })
}

/** The kernel removes the link of a closed namespace too, but later. */
export async function removeLink(): Promise<void> {
  await run('ip', ['link', 'delete', PROBE_LINK], OPTIONS)
}

/** The bridge is created with the machine's first pod. */
export const hasBridge = (): boolean => existsSync(`/proc/sys/net/ipv4/conf/${BRIDGE}`)

/** Connects the namespace to the pods' bridge, or with a route where there is no bridge yet. Idempotent. */
export async function attach({ address, mtu }: NamespaceConfig, isBridged: boolean): Promise<void> {
  const lines = isBridged
    ? [
        `route flush dev ${PROBE_LINK}`,
        `link set ${PROBE_LINK} master ${BRIDGE} up`,
        `link set ${PROBE_LINK} type bridge_slave hairpin on`,
        `link set ${BRIDGE} mtu ${mtu}`, // one that Docker created for an older agent does not follow its ports
      ]
    : [`link set ${PROBE_LINK} up`, `route replace ${address}/32 dev ${PROBE_LINK}`]
  await runOrThrow('ip', ['-4', '-batch', '-'], { ...OPTIONS, input: `${lines.join('\n')}\n` })
}
