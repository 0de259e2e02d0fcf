/**
 * Connects to ports on a pod's localhost. A helper process in the pod's network namespace opens each connection and
 * passes the socket to the agent, so no data flows through the helper.
 */
// biome-ignore lint/style/noRestrictedImports: keeps a helper process in a network namespace
import { spawn } from 'node:child_process'
import type { Socket } from 'node:net'

export interface PodDialer {
  /** Rejects if nothing listens on the port. */
  connect(port: number): Promise<Socket>
  close(): void
}

const CONNECT_MS = 10_000
/** An idle helper is stopped, since it uses memory and restarts quickly. */
const IDLE_MS = 5_000

const CONNECTOR = `
const { connect } = require('node:net')
const dial = (id, port, [host, ...others], reason) => {
  if (host === undefined) return process.send({ id, reason })
  const socket = connect({ host, port })
  // Leave any initial data for the process that receives the socket.
  socket.pause()
  socket.once('error', (error) => dial(id, port, others, reason ?? error.message))
  socket.once('connect', () => process.send({ id }, socket))
}
process.on('message', ({ id, port }) => dial(id, port, ['127.0.0.1', '::1']))
process.on('disconnect', () => process.exit())
`

interface ConnectResult {
  readonly id: number
  readonly reason?: string
}

/** `pid` is any process of the pod. */
export function createPodDialer(pid: number): PodDialer {
  let connector: Connector | undefined
  let idle: NodeJS.Timeout | undefined
  const close = (): void => {
    clearTimeout(idle)
    connector?.close()
    connector = undefined
  }
  return {
    close,
    connect: (port) => {
      if (!connector?.isOpen()) connector = startConnector(pid)
      clearTimeout(idle)
      idle = setTimeout(close, CONNECT_MS + IDLE_MS)
      return connector.connect(port)
    },
  }
}

interface Connector {
  isOpen(): boolean
  connect(port: number): Promise<Socket>
  close(): void
}

type ResultHandler = (answer: Omit<ConnectResult, 'id'>, socket?: Socket) => void

function startConnector(pid: number): Connector {
  const argv = [`--net=/proc/${pid}/ns/net`, '--', process.execPath, '--eval', CONNECTOR]
  const child = spawn('nsenter', argv, {
    env: { PATH: process.env.PATH },
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  })
  const pending = new Map<number, ResultHandler>()
  let last = 0
  child.on('message', ({ id, ...answer }: ConnectResult, socket?: unknown) => {
    const take = pending.get(id)
    if (take) take(answer, socket as Socket | undefined)
    else (socket as Socket | undefined)?.destroy()
  })
  const giveUp = () => {
    for (const take of pending.values()) take({ reason: 'failed to enter the network namespace of the pod' })
  }
  child.on('error', giveUp).on('exit', giveUp)
  return {
    isOpen: () => child.connected,
    close: () => {
      if (child.connected) child.disconnect()
    },
    connect: async (port) => {
      last += 1
      const id = last
      const late = setTimeout(() => pending.get(id)?.({ reason: 'connection timed out' }), CONNECT_MS)
      try {
        return await new Promise<Socket>((resolve, reject) => {
          pending.set(id, ({ reason }, socket) => (socket ? resolve(socket) : reject(new Error(reason))))
          child.send({ id, port })
        })
      } finally {
        clearTimeout(late)
        pending.delete(id)
      }
    },
  }
}
