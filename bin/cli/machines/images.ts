/** `flotilla image load`: streams a `docker save` archive through the API server to each agent. */
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { attach, captureOutput } from '../../../lib/client/exec.ts'
import { MACHINES, objectPath } from '../../../lib/client/resources.ts'
import { describeFailure } from '../client/api.ts'
import { listObjects } from '../client/objects.ts'
import type { Session } from '../client/session.ts'

/** Each machine receives the whole archive. */
const AT_ONCE = 4
const SHOW_EVERY_MS = 200

/** Returns 1 if any machine failed; the others still load the archive. */
export async function loadImages(session: Session, file: string, machines: readonly string[] = []): Promise<number> {
  const { size } = await stat(file)
  const { api, signal, out } = session
  const names =
    machines.length > 0
      ? machines
      : (await listObjects(api, MACHINES, { signal })).items.map((one) => one.metadata.name)
  if (names.length === 0) throw new Error('there are no machines to load the archive on')
  const sent = new Map<string, number>()
  const stopShowing = showProgress(session, sent, size)
  let code = 0
  const load = async (name: string): Promise<{ name: string; images?: string; failure?: string }> => {
    try {
      return { name, images: await send(session, file, name, (bytes) => sent.set(name, (sent.get(name) ?? 0) + bytes)) }
    } catch (error) {
      return { name, failure: describeFailure(error) }
    } finally {
      sent.delete(name)
    }
  }
  try {
    await mapConcurrentlyInOrder(names, AT_ONCE, load, async ({ name, images, failure }) => {
      signal.throwIfAborted()
      if (failure === undefined) return out.line(`${name}: loaded ${images}`)
      code = 1
      out.note(`${name}: ${failure}`)
    })
  } finally {
    stopShowing()
  }
  return code
}

/** Resolves with the names of the images. */
async function send(session: Session, file: string, machine: string, onSent: (bytes: number) => void): Promise<string> {
  const { api, signal } = session
  const socket = await api.openSocket(`${objectPath(MACHINES, machine)}/images`, signal)
  const archive = createReadStream(file)
  const stdin = Readable.from(counted(archive, onSent))
  try {
    const { stdout, stderr } = await captureOutput((output) => attach(socket, { ...output, stdin }, signal))
    return (stdout + stderr).trim().replaceAll('\n', ', ')
  } finally {
    archive.destroy()
  }
}

async function* counted(archive: Readable, onSent: (bytes: number) => void): AsyncGenerator<Buffer> {
  for await (const piece of archive) {
    onSent((piece as Buffer).length)
    yield piece as Buffer
  }
}

/** Shows a progress line, on terminals only. */
function showProgress({ io }: Session, sent: ReadonlyMap<string, number>, size: number): () => void {
  const { stderr } = io
  if (!stderr.isTTY) return () => {}
  const clear = '\r\u001b[K'
  const timer = setInterval(() => {
    const shares = [...sent].map(([name, bytes]) => `${name} ${Math.floor((bytes / size) * 100)} %`)
    stderr.write(`${clear}${shares.join('  ')}`)
  }, SHOW_EVERY_MS)
  return () => {
    clearInterval(timer)
    stderr.write(clear)
  }
}
