/** Progress output and command hints of `up`. */
import { existsSync } from 'node:fs'
import { join, relative } from 'node:path'

/** Prints one line per step, in color on a terminal. */
export interface Progress {
  /** Runs a step and prints its duration or failure. */
  step<T>(what: string, run: () => Promise<T>): Promise<T>
  print(line: string): void
}

export function createProgress(out: NodeJS.WriteStream = process.stdout): Progress {
  const colour = out.isTTY && !process.env.NO_COLOR
  const paint = (code: number, text: string) => (colour ? `\u001b[${code}m${text}\u001b[0m` : text)
  // A closed terminal or pipe must not keep `up` from cleaning up.
  out.on('error', () => undefined)
  const print = (line: string) => void out.write(`${line}\n`)
  return {
    print,
    step: async (what, run) => {
      const begun = performance.now()
      try {
        const result = await run()
        print(`${paint(32, '✓')} ${what} ${paint(2, `${((performance.now() - begun) / 1000).toFixed(2)} s`)}`)
        return result
      } catch (error) {
        print(`${paint(31, '✗')} ${what}`)
        throw error
      }
    },
  }
}

/** How the command was invoked, so that hints can be copied verbatim. */
interface Invocation {
  /** The prefix for subcommands. */
  readonly command: string
  /** Path of the quickstart manifests, relative if they are below the working directory. */
  readonly examples: string
}

export function detectInvocation(env = process.env, cwd = process.cwd(), directory = import.meta.dirname): Invocation {
  // npm sets these variables only for scripts that it runs, not for an installed command.
  const isFromClone = env.npm_package_name === 'flotilla' && ['up', 'flotilla'].includes(env.npm_lifecycle_event ?? '')
  const places = [directory, join(directory, '..'), join(directory, '../..')].map((place) =>
    join(place, 'manifests/quickstart'),
  )
  const found = places.find((place) => existsSync(place)) ?? 'manifests/quickstart'
  const near = relative(cwd, found)
  const examples = near.startsWith('..') ? found : near
  return { command: isFromClone ? 'npm run flotilla --' : 'flotilla', examples: `${examples}/` }
}
