/** Changes V8's flags in the running process. Child processes do not inherit them. */
import { setFlagsFromString } from 'node:v8'

const applied = new Map<string, number | boolean>()

/** Whether the flag or its negation is on the command line of Node.js or in NODE_OPTIONS. */
export function hasUserFlag(name: string): boolean {
  const options = [...process.execArgv, ...(process.env.NODE_OPTIONS ?? '').split(/[\s"]/)]
  const flags = options.map((option) => option.replaceAll('_', '-').split('=')[0])
  return flags.includes(`--${name}`) || flags.includes(`--no-${name}`)
}

/** Sets a flag, unless the user has set it. */
export function setDefaultFlag(name: string, value: number | false): void {
  if (applied.get(name) === value || hasUserFlag(name)) return
  applied.set(name, value)
  setFlagsFromString(value === false ? `--no-${name}` : `--${name}=${value}`)
}
