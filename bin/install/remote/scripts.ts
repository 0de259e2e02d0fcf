/** Builds the shell programs that run on a host, and reads their results. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { installationRoot } from '../../../lib/os/installation.ts'

type ScriptName =
  | 'prelude'
  | 'probe'
  | 'check-password'
  | 'installed-build'
  | 'inspect'
  | 'install-packages'
  | 'check-machine'

/** The text of a script in manifests/install/remote, with `args` as its positional parameters. */
export function loadScript(name: ScriptName, args: readonly string[] = []): string {
  const text = readFileSync(join(installationRoot(), 'manifests/install/remote', `${name}.sh`), 'utf8')
  return `${shellCommand(['set', '--', ...args])}\n${text}`
}

/** Quotes each word, so that the shell passes it on unchanged. */
export function shellCommand(words: readonly string[]): string {
  return words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(' ')
}

/** A command that changes the host, and must not overlap with a step of an earlier run. */
export function exclusiveCommand(words: readonly string[]): string {
  return `lock_host\n${shellCommand(words)}`
}

/** Scripts print their results as NAME=VALUE lines. Other lines and empty values are ignored. */
export function parseFields(output: string): Partial<Record<string, string>> {
  const matches = [...output.matchAll(/^(\w+)=(.+)$/gm)]
  return Object.fromEntries(matches.map(([, name, value]) => [name, value]))
}
