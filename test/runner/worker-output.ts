/** Collects what a worker prints while it runs one file. */
import type { ChildProcess } from 'node:child_process'

/** What a worker prints when the file has no open handle left, before it removes the file's directories. */
export const FILE_IDLE = '\n== no open handles\n'
/** What a worker prints when it is ready for the next file. */
export const FILE_END = '\n== end of file\n'
/** The start of the last line of uvu's summary. */
const SUMMARY_END = '\n  Duration: '
const KEPT_CHARACTERS = 512 * 1024

export interface Output extends Disposable {
  /** Combined stdout and stderr, truncated to the tail. */
  text(): string
  /** Settles once the last test has finished. */
  readonly summarized: Promise<void>
  /** Settles once the file has no work left, unless the process exits. */
  readonly idle: Promise<void>
  /** Settles once the worker has also cleaned up after a file that passed. */
  readonly ended: Promise<void>
}

export function readOutput({ stdout }: ChildProcess): Output {
  let text = ''
  const append = (chunk: string): void => {
    text = (text + chunk).slice(-KEPT_CHARACTERS)
  }
  stdout?.setEncoding('utf8').on('data', append)
  const waitFor = (marker: string): Promise<void> =>
    new Promise((resolve) => {
      stdout?.on('data', (chunk: string) => {
        if (text.slice(-chunk.length - marker.length).includes(marker)) resolve()
      })
    })
  return {
    text: () => text.replaceAll(FILE_IDLE, '').replace(FILE_END, ''),
    summarized: waitFor(SUMMARY_END),
    idle: waitFor(FILE_IDLE),
    ended: waitFor(FILE_END),
    [Symbol.dispose]: () => {
      stdout?.removeAllListeners('data')
    },
  }
}
