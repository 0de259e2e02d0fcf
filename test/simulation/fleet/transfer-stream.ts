/** Models the relay through which a machine reads the source of a move. The server and the source make the real checks. */
import type { IncomingMessage } from 'node:http'
import { type Duplex, PassThrough, Writable } from 'node:stream'
import { resolveMoveSource } from '../../../api-server/http/subresources/move-source.ts'
import { ApiError } from '../../../lib/client/api-error.ts'
import type { UpgradeOptions } from '../../../lib/client/client.ts'
import { queryString } from '../../../lib/client/transport.ts'
import { IMAGES_CONTENT, type SourceRequest, sourceQuery } from '../../../lib/domain/agent-api/move-source.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { serveMoveSource } from '../../../node-agent/volume-transfers/copy/source.ts'
import { connectionError, END_OF_HEAD } from '../runtime/http-server.ts'
import { kernel, type SimulatedProcess } from '../runtime/kernel.ts'
import { Channel } from '../runtime/network.ts'
import { activeFleet } from './active.ts'
import type { Host } from './model.ts'

const TIMEOUT_MS = 5_000

export async function openTransferStream(name: string, { namespace, query }: UpgradeOptions): Promise<Duplex> {
  // The machines have no Compose images and no second disks.
  if (query?.content === IMAGES_CONTENT) return new PassThrough().end('[]')
  if (query?.content === 'second-disk') return new PassThrough().end('{"end":true}\n')

  const { endpoint } = activeFleet.server
  if (endpoint === undefined) throw connectionError('ECONNREFUSED')
  const target = { namespace, name } as Parameters<typeof resolveMoveSource>[1]
  const response = await callIn(endpoint.process, async () => {
    const { machine, request } = resolveMoveSource(endpoint.registry, target, new URLSearchParams(queryString(query)))
    const source = activeFleet.host(machine)
    return await callIn(source.agent.process, () => readSource(source, request))
  })
  const [head = '', body = ''] = response.split(END_OF_HEAD)
  const statusCode = Number(head.split(' ')[1])
  if (statusCode !== 101) throw new ApiError(statusCode, JSON.parse(body))
  return new PassThrough().end(body)
}

/** Resolves with the HTTP response of the source's agent. */
async function readSource({ dataDir, systemd }: Host, source: SourceRequest): Promise<string> {
  let response = ''
  const write = (chunk: Buffer, _encoding: string, done: () => void): void => {
    response += chunk.toString()
    done()
  }
  const request = { url: `/?${sourceQuery(source)}`, socket: { setKeepAlive: () => {} } }
  const socket = new Writable({ write }) as Duplex
  await serveMoveSource(request as unknown as IncomingMessage, socket, { dataDir, driver: systemd })
  return response
}

/** Runs `work` in another process, across the network. */
async function callIn<T>(callee: SimulatedProcess | undefined, work: () => Promise<T>): Promise<T> {
  if (!callee?.isAlive) throw connectionError('ECONNREFUSED')
  const toCallee = new Channel(activeFleet.network, kernel.current, callee)
  const toCaller = new Channel(activeFleet.network, callee, kernel.current)
  const outcome = new Promise<T>((resolve) => {
    toCallee.send(() => {
      const result = work()
      const reply = (): void => toCaller.send(() => resolve(result))
      result.then(reply, reply)
    })
  })
  return await withDeadline(undefined, TIMEOUT_MS, () => outcome)
}
