/** HAProxy's command sockets, and the changes of endpoints that need no reload. */
import { createConnection } from 'node:net'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { Backend } from './plan.ts'
import { ADMIN_SOCKET } from './state.ts'

const TIMEOUT_MS = 10_000
const MAX_ANSWER_BYTES = 64 * 1024 * 1024
/** A command line must fit into HAProxy's buffer. */
const MAX_LINE = 8_000

export function sendCommand(socketPath: string, command: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = createConnection(socketPath).setEncoding('utf8')
    let answer = ''
    socket.setTimeout(scaledTimeout(TIMEOUT_MS), () => socket.destroy(new Error('HAProxy does not answer')))
    socket.on('data', (chunk: string) => {
      answer += chunk
      if (answer.length > MAX_ANSWER_BYTES) socket.destroy(new Error("HAProxy's answer is too large"))
    })
    socket.once('error', reject).once('close', () => resolve(answer))
    socket.end(`${command}\n`)
  })
}

function isNotListening(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException
  return code === 'ENOENT' || code === 'ECONNREFUSED'
}

/** The version of the configuration that the newest worker runs, or undefined if HAProxy is not running. */
export async function runningVersion(): Promise<string | undefined> {
  try {
    return /^description: (\w+)$/im.exec(await sendCommand(ADMIN_SOCKET, 'show info'))?.[1] ?? ''
  } catch (error) {
    if (isNotListening(error)) return undefined
    throw error
  }
}

/** The connections of clients to the newest worker; 0 if HAProxy is not running. */
export async function countClients(): Promise<number> {
  const info = await sendCommand(ADMIN_SOCKET, 'show info').catch(() => '')
  return Number(/^CurrConns: (\d+)/m.exec(info)?.[1] ?? 0)
}

/** Whether each server is enabled, by backend and server name. */
async function observeServers(): Promise<Map<string, Map<string, boolean>>> {
  const backends = new Map<string, Map<string, boolean>>()
  for (const line of (await sendCommand(ADMIN_SOCKET, 'show servers state')).split('\n')) {
    const [first, backend = '', , server = '', , , adminState] = line.split(' ', 7)
    if (first !== '#' && adminState !== undefined)
      backends.set(backend, (backends.get(backend) ?? new Map<string, boolean>()).set(server, adminState === '0'))
  }
  return backends
}

/** A request may still be retrying its connection to a server that was just disabled. */
const DELETE_AFTER_MS = 30_000

/**
 * Returns a function that updates the servers of the running backends. A disabled server keeps its connections, and
 * HAProxy refuses to delete it until they have ended.
 */
export function createServerSync(): (backends: readonly Backend[], nowMs: number) => Promise<void> {
  let disabledAtMs = new Map<string, number>()
  return async (backends, nowMs) => {
    const observed = await observeServers()
    const additions = backends.flatMap((backend) => additionsFor(backend, observed.get(backend.name)))
    const surplus = backends.flatMap(({ name, servers: wanted }) => {
      const servers = [...(observed.get(name) ?? [])].filter(([server]) => !wanted.has(server))
      return servers.map(([server, isEnabled]) => ({ id: `${name}/${server}`, isEnabled }))
    })
    disabledAtMs = new Map(surplus.map(({ id }) => [id, disabledAtMs.get(id) ?? nowMs]))
    const removals = surplus.flatMap(({ id, isEnabled }) => {
      if (isEnabled) return `disable server ${id}`
      return nowMs - (disabledAtMs.get(id) ?? nowMs) > DELETE_AFTER_MS ? `del server ${id}` : []
    })
    for (const line of joinCommands([...additions, ...removals])) await sendCommand(ADMIN_SOCKET, line)
  }
}

function additionsFor(backend: Backend, servers: ReadonlyMap<string, boolean> | undefined): string[] {
  return [...backend.servers].flatMap(([name, options]) => {
    const id = `${backend.name}/${name}`
    if (servers?.has(name)) return servers.get(name) ? [] : [`enable server ${id}`]
    return [`add server ${id} ${options}`, `enable server ${id}`]
  })
}

function joinCommands(commands: readonly string[]): string[] {
  const lines: string[] = []
  for (const command of commands)
    lines.push((lines.at(-1)?.length ?? MAX_LINE) < MAX_LINE ? `${lines.pop()};${command}` : command)
  return lines
}
