/** A terminal view that refreshes until `q` or Ctrl-C. The last frame stays on screen. */

import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { isTransientError } from '../../../lib/domain/operations/client/watch.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import type { Session } from '../client/session.ts'

const REFRESH_MS = 2_000
const CLEAR = '\u001b[2J'
const HOME = '\u001b[H'
const REST_OF_LINE = '\u001b[K'
const REST_OF_SCREEN = '\u001b[J'
/** Long lines are truncated, because the next frame would not overwrite wrapped text. */
const CUT_LINES = '\u001b[?7l'
const FOLD_LINES = '\u001b[?7h'

/** Rejects if the first frame fails. Later transient errors are displayed and retried. */
export async function runLiveView(session: Session, frame: (signal: AbortSignal) => Promise<string>): Promise<void> {
  const { out } = session
  const { signal, release } = listenForEnd(session)
  let shown: string | undefined
  try {
    do {
      let errorText = ''
      try {
        const isFirst = shown === undefined
        shown = await frame(signal)
        if (isFirst) await out.write(CUT_LINES + CLEAR)
      } catch (error) {
        if (signal.aborted) return
        if (shown === undefined || !isTransientError(error)) throw error
        errorText = describeFailure(error)
      }
      await draw(session, shown, errorText)
      // biome-ignore lint/plugin: redraws until Ctrl-C, and awaits no result
    } while (await sleep(systemClock, REFRESH_MS, signal))
  } finally {
    if (shown !== undefined) await out.write(FOLD_LINES)
    release()
  }
}

async function draw({ io, out }: Session, frame: string, errorText: string): Promise<void> {
  const [time] = new Date().toTimeString().split(' ')
  const head = errorText ? out.paint('bad', errorText) : out.paint('dim', `${time}   q: quit`)
  const lines = [head, ...frame.trimEnd().split('\n')]
  // The cursor needs the last line.
  const room = (io.stdout.rows ?? 24) - 1
  const cut = lines.length > room ? [...lines.slice(0, room - 1), `and ${lines.length - room + 1} more`] : lines
  await out.write(`${HOME}${cut.map((line) => `${line}${REST_OF_LINE}\n`).join('')}${REST_OF_SCREEN}`)
}

const CTRL_C = '\u0003'

interface End {
  /** Aborts with the session, or on a quit key. */
  readonly signal: AbortSignal
  release(): void
}

function listenForEnd({ io: { stdin }, signal }: Session): End {
  const stop = new AbortController()
  const end = (): void => stop.abort(signal.reason)
  const onKeys = (keys: Buffer): void => {
    if (keys.includes('q') || keys.includes(CTRL_C)) end()
  }
  signal.addEventListener('abort', end, { once: true })
  if (stdin.isTTY) stdin.setRawMode?.(true)
  if (stdin.isTTY) stdin.on('data', onKeys)
  return {
    signal: stop.signal,
    release: () => {
      signal.removeEventListener('abort', end)
      if (!stdin.isTTY) return
      stdin.off('data', onKeys).pause()
      stdin.setRawMode?.(false)
    },
  }
}
