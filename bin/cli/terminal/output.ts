/** Command output with colors and backpressure. A closed pipe (`| head`) ends the command silently. */
import { drained } from '../../../lib/async/drained.ts'
import type { TextOutput } from '../../../lib/domain/operations/client/session.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Io, OutputStream } from './io.ts'

export interface Output extends TextOutput {
  readonly isTerminal: boolean
  readonly paint: Paint
  /** Waits for a slow reader. Does nothing once the pipe is closed. */
  write(text: string | Uint8Array): Promise<void>
  /** Writes the result of `-o json`. */
  json(value: unknown): Promise<void>
  errorBytes(bytes: Uint8Array): Promise<void>
  readonly isBroken: boolean
  /** Stops listening on the streams. */
  release(): void
}

export function createOutput(io: Io, onBroken: () => void): Output {
  let isBroken = false
  const breakOff = (): void => {
    if (isBroken) return
    isBroken = true
    onBroken()
  }
  const { stdout, stderr } = io
  stdout.on('error', breakOff)
  // A closed stderr cannot be reported anywhere.
  stderr.on('error', ignore)
  // Concurrent writers share one wait, and with it one set of listeners.
  const waits = new Map<OutputStream, Promise<void>>()
  const waitForReader = async (stream: OutputStream): Promise<void> => {
    stream.on('error', breakOff)
    await drained(stream)
    stream.off('error', breakOff)
    waits.delete(stream)
  }
  const write = async (stream: OutputStream, data: string | Uint8Array): Promise<void> => {
    if (isBroken || stream.destroyed || stream.write(data)) return
    const wait = waits.get(stream) ?? waitForReader(stream)
    waits.set(stream, wait)
    await wait
  }
  const warned = new Set<string>()
  const warn = (text: string): void => {
    if (warned.has(text)) return
    warned.add(text)
    stderr.write(`warning: ${printable(text)}\n`)
  }
  return {
    isTerminal: stdout.isTTY === true,
    paint: paintFor(stdout, io.env),
    write: (text) => write(stdout, text),
    line: (text) => write(stdout, `${text}\n`),
    json: (value) => write(stdout, `${JSON.stringify(value, null, 2)}\n`),
    note: (text) => void stderr.write(`${text}\n`),
    warn,
    errorBytes: (bytes) => write(stderr, bytes),
    get isBroken() {
      return isBroken
    },
    release: () => {
      // The last write may still fail after release.
      stdout.on('error', ignore).off('error', breakOff)
    },
  }
}

function ignore(): void {}

export type Tone = 'good' | 'bad' | 'warn' | 'dim' | 'bold'
export type Paint = (tone: Tone | undefined, text: string) => string

const CODES: Readonly<Record<Tone, number>> = { good: 32, bad: 31, warn: 33, dim: 2, bold: 1 }

export const plain: Paint = (_tone, text) => text

/** Colors are used only on terminals, and not with NO_COLOR or TERM=dumb. */
export function paintFor(stream: OutputStream, env: Io['env']): Paint {
  const isWanted = stream.isTTY === true && !env.NO_COLOR && env.TERM !== 'dumb'
  if (!isWanted) return plain
  return (tone, text) => (tone === undefined || text === '' ? text : `\u001b[${CODES[tone]}m${text}\u001b[0m`)
}

/** Colors for well-known systemd and condition states. */
const TONES: Readonly<Record<string, Tone>> = {
  active: 'good',
  running: 'good',
  True: 'good',
  Active: 'good',
  failed: 'bad',
  False: 'bad',
  activating: 'warn',
  deactivating: 'warn',
  reloading: 'warn',
  'auto-restart': 'warn',
  Unknown: 'warn',
  Warning: 'warn',
  Terminating: 'warn',
  inactive: 'dim',
}

export function toneOf(word: string): Tone | undefined {
  return Object.hasOwn(TONES, word) ? TONES[word] : undefined
}
