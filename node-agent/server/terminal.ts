/**
 * Allocates a pseudo-terminal with script(1), which avoids a native module. The terminal first prints its device name,
 * which is needed for resizing. Input and output are held until then, because input would be echoed.
 */
import { constants } from 'node:fs'
import { access } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { run } from '../../lib/os/command.ts'

export interface WindowSize {
  readonly rows: number
  readonly columns: number
}

const STTY_DEADLINE_MS = 5_000
const MAX_SIDE = 10_000
/** Stop waiting for the device name after this much output. */
const MAX_PREFACE_BYTES = 4_096
// biome-ignore lint/suspicious/noControlCharactersInRegex: the mark is a control character, so that it cannot occur in typed text
const NAME = /\u001e(\/dev\/[\w/]+)\r?\n/

/** Wraps the command in a terminal, with the initial size if known. */
export function withTerminal(command: readonly string[], size: WindowSize | undefined): readonly string[] {
  const words = command.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(' ')
  const sized = size === undefined ? '' : `stty rows ${size.rows} columns ${size.columns}; `
  const script = `${sized}printf '\\036%s\\n' "$(tty)"; export TERM=xterm; exec ${words}`
  return ['script', '--quiet', '--return', '--flush', '--command', script, '/dev/null']
}

/** Returns an error message if no terminal can be allocated. */
export async function checkTerminalSupport(path = process.env.PATH ?? ''): Promise<string | undefined> {
  for (const directory of path.split(delimiter)) {
    try {
      await access(join(directory, 'script'), constants.X_OK)
      return undefined
    } catch {
      // Not in this directory.
    }
  }
  return 'cannot allocate a terminal: script(1) (package bsdutils or util-linux) is not installed; install it or omit -t'
}

/** Parses a Kubernetes resize message; undefined if it is invalid. */
export function parseSize(payload: Buffer): WindowSize | undefined {
  try {
    const { Width, Height } = JSON.parse(payload.toString('utf8')) as { Width?: unknown; Height?: unknown }
    return sizeOf(Height, Width)
  } catch {
    // Not JSON: no size.
    return undefined
  }
}

export function sizeOf(rows: unknown, columns: unknown): WindowSize | undefined {
  const isSide = (side: unknown): side is number =>
    Number.isInteger(side) && Number(side) > 0 && Number(side) < MAX_SIDE
  return isSide(rows) && isSide(columns) ? { rows, columns } : undefined
}

export interface Terminal {
  /** Returns the output for the client, without the device name. */
  filterOutput(chunk: Buffer): Buffer
  /** May be called at any time; the latest size wins. */
  resize(size: WindowSize): void
  /** Resolves once the terminal accepts input. */
  readonly ready: Promise<void>
}

export function createTerminal(): Terminal {
  let preface = Buffer.alloc(0)
  let device: string | undefined
  let isOpen = false
  let open = (): void => {}
  const ready = new Promise<void>((resolve) => {
    open = resolve
  })
  const sizes = createResizer()
  const begin = (): void => {
    isOpen = true
    preface = Buffer.alloc(0)
    // Apply a pending size before any input.
    void sizes.apply(device).then(open)
  }
  return {
    ready,
    filterOutput(chunk) {
      if (isOpen) return chunk
      preface = Buffer.concat([preface, chunk])
      const found = NAME.exec(preface.toString('latin1'))
      if (found === null && preface.length < MAX_PREFACE_BYTES) return Buffer.alloc(0)
      device = found?.[1]
      const rest = found ? preface.subarray(found.index + found[0].length) : preface
      begin()
      return rest
    },
    resize(size) {
      sizes.want(size)
      if (isOpen) void sizes.apply(device)
    },
  }
}

/** Runs one stty at a time, and applies the latest size afterward. */
function createResizer() {
  let wanted: WindowSize | undefined
  let running: Promise<void> | undefined
  const run = async (device: string): Promise<void> => {
    for (let size = wanted; size !== undefined; size = wanted) {
      wanted = undefined
      await stty(device, size)
    }
  }
  const apply = (device: string | undefined): Promise<void> => {
    if (device === undefined) return Promise.resolve()
    running ??= run(device).then(() => {
      running = undefined
      if (wanted !== undefined) void apply(device)
    })
    return running
  }
  return {
    want(size: WindowSize): void {
      wanted = size
    },
    apply,
  }
}

/** Ignores errors: they mean that the terminal has closed, which the command's exit reports. */
async function stty(device: string, { rows, columns }: WindowSize): Promise<void> {
  const args = ['-F', device, 'rows', String(rows), 'columns', String(columns)]
  await run('stty', args, { env: process.env, timeoutMs: STTY_DEADLINE_MS }).catch(() => undefined)
}
