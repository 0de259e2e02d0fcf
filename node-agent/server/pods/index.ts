/** Routes requests for container logs, exec, attach and port-forward. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import type Dockerode from 'dockerode'
import { LABEL } from '../../../crds/keys/containers.ts'
import { parseExecSettings } from '../../../lib/domain/agent-api/exec-settings.ts'
import { isTrue } from '../../../lib/http/query.ts'
import { isRefusal, openEngine } from '../../pods/engine.ts'
import { failureStatus } from '../channels.ts'
import { refuseUpgrade, sendStatus } from '../reply.ts'
import { acceptClient, type CommandClient, type RequestedStreams } from './client.ts'
import { attachFromStart, attachTo, type ContainerConfig, execIn } from './command.ts'
import { parseLog, sendLog } from './log.ts'
import { createPodDialer } from './pod-dialer.ts'
import { forwardPorts } from './port-forward.ts'

const PATH = /^\/containers\/([0-9a-f]{64})\/(log|exec|attach|portforward)$/
const UNSTARTED_PATH = /^\/pods\/([\w-]{1,64})\/attach$/

export interface ContainerRoutes {
  /** Returns undefined unless the path is a container's log. */
  logHandler(url: URL): ((response: ServerResponse, signal: AbortSignal) => Promise<void>) | undefined
  /** The handler for an upgrade request, if the path has one. It settles when the session ends. */
  upgradeHandler(url: URL): ((request: IncomingMessage, socket: Duplex, head: Buffer) => Promise<void>) | undefined
}

/** Docker is not contacted before the first request. */
export function createContainerRoutes(socketPath: string | undefined): ContainerRoutes {
  const find = async (id: string): Promise<FoundContainer | undefined> => {
    const container = (await openEngine(socketPath)).docker.getContainer(id)
    const { Config, HostConfig, State, LogPath = '' } = await container.inspect().catch(ignoreNotFound)
    if (!Config?.Labels?.[LABEL.uid]) return undefined
    // A container that an older agent created may have inherited compression from daemon.json.
    const logPath = HostConfig?.LogConfig?.Config?.compress === 'true' ? '' : LogPath
    return { container, config: Config, logPath, pid: State?.Running ? State.Pid : 0 }
  }
  return {
    logHandler: (url) => {
      const [, id = '', verb] = PATH.exec(url.pathname) ?? []
      if (verb !== 'log') return undefined
      return async (response, signal) => {
        const request = parseLog(url.searchParams, Date.now())
        if (typeof request === 'string') return sendStatus(response, 400, request)
        const found = await find(id)
        const sendGone = () =>
          sendStatus(response, 404, `${notFound(url)}: it was removed from the machine with its log`)
        if (found === undefined) return sendGone()
        await sendLog(found, request, response, signal).catch((error: unknown) => {
          if (response.headersSent || !isRefusal(error)) throw error
          sendGone()
        })
      }
    },
    upgradeHandler: (url) => {
      const [, podUid] = UNSTARTED_PATH.exec(url.pathname) ?? []
      if (podUid !== undefined)
        return (request, socket, head) =>
          serveSession(url, request, socket, head, async (wanted, client) =>
            attachFromStart((await openEngine(socketPath)).docker, podUid, wanted, client),
          )
      const [, id = '', verb] = PATH.exec(url.pathname) ?? []
      if (verb === undefined || verb === 'log') return undefined
      return async (request, socket, head) => {
        const found = await find(id).catch((error: Error) => error)
        if (found instanceof Error) return refuseUpgrade(socket, 503, found.message)
        if (!found?.pid) return refuseUpgrade(socket, 404, notFound(url))
        if (verb === 'portforward') return forwardInto(found, url, request, socket, head)
        const command = url.searchParams.getAll('command')
        if (verb === 'exec' && command.length === 0) return refuseUpgrade(socket, 400, 'you must specify a command')
        await serveSession(url, request, socket, head, (wanted, client) =>
          verb === 'exec'
            ? execIn(found.container, command, wanted, client, parseExecSettings(url.searchParams))
            : attachTo(found.container, found.config, wanted, client),
        )
      }
    },
  }
}

interface FoundContainer {
  readonly container: Dockerode.Container
  readonly config: ContainerConfig
  readonly logPath: string
  /** 0 unless the container is running. */
  readonly pid: number
}

function ignoreNotFound(error: Error & { statusCode?: number }): Partial<Dockerode.ContainerInspectInfo> {
  if (error.statusCode === 404) return {}
  throw new Error(`failed to inspect the container in Docker: ${error.message}`, { cause: error })
}

function notFound({ searchParams }: URL): string {
  return `container not found (${JSON.stringify(searchParams.get('container') ?? '')})`
}

async function forwardInto(
  { pid }: FoundContainer,
  { searchParams }: URL,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<void> {
  const inside = createPodDialer(pid)
  try {
    await forwardPorts(request, socket, head, inside.connect, searchParams)
  } finally {
    inside.close()
  }
}

/** `run` resolves with the exit Status. */
async function serveSession(
  { searchParams }: URL,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  run: (wanted: RequestedStreams, client: CommandClient) => Promise<Buffer>,
): Promise<void> {
  const isOn = (name: string): boolean => isTrue(searchParams.get(name))
  const tty = isOn('tty')
  const wanted: RequestedStreams = { stdin: isOn('stdin'), stdout: isOn('stdout'), stderr: isOn('stderr') && !tty, tty }
  if (!wanted.stdin && !wanted.stdout && !wanted.stderr)
    return refuseUpgrade(socket, 400, 'you must specify at least 1 of stdin, stdout, stderr')
  const client = await acceptClient(request, socket, head, wanted)
  if (client === undefined) return
  await client.finish(await run(wanted, client).catch((error: Error) => failureStatus(error.message)))
}
