/** The sessions that carry image archives to and from this machine. */
import { pipeline } from 'node:stream/promises'
import { IMAGE_EXPORT_PATH, IMAGE_LOAD_PATH, LOAD_NAMESPACE, RECORDED_LOAD } from '../../lib/agent-api/images.ts'
import { splitUrl } from '../../lib/http/query.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { exitStatus, failureStatus } from '../server/channels.ts'
import { acceptClient, type CommandClient } from '../server/pods/client.ts'
import type { UpgradeHandler } from '../server/server.ts'
import type { LoadedImages } from './index.ts'

type Session = (client: CommandClient, query: URLSearchParams) => Promise<void>

/** The handlers by path. */
export function createImageSessions(images: LoadedImages): ReadonlyMap<string, UpgradeHandler> {
  const load: Session = async ({ stdin, stdout, disconnected }, query) => {
    if (stdin === undefined) return
    const options = { isRecorded: query.has(RECORDED_LOAD), namespace: query.get(LOAD_NAMESPACE) ?? undefined }
    const names = await images.receive(stdin, options, disconnected)
    stdout?.write(names.map((name) => `${name}\n`).join(''))
  }
  const send: Session = async ({ stdout, disconnected }, query) => {
    if (stdout) await pipeline(await images.export(query.get('id') ?? ''), stdout, { signal: disconnected })
  }
  return new Map([
    [IMAGE_LOAD_PATH, toHandler(load, { stdin: true })],
    [IMAGE_EXPORT_PATH, toHandler(send, { stdin: false })],
  ])
}

function toHandler(session: Session, { stdin }: { readonly stdin: boolean }): UpgradeHandler {
  return async (request, socket, head) => {
    const { query } = splitUrl(request.url ?? '/')
    const client = await acceptClient(request, socket, head, { stdin, stdout: true, stderr: false, tty: false })
    if (client === undefined) return
    const status = await session(client, query).then(
      () => exitStatus(0),
      (error: unknown) => failureStatus(errorMessage(error)),
    )
    await client.finish(status)
  }
}
