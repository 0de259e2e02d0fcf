/** Builds the shell programs that run on a host, and reads their results. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { shippedFiles } from '../../../lib/os/installation.ts'
import { shellCommand } from '../../../lib/os/shell-quoting.ts'

type ScriptName =
  | 'prelude'
  | 'probe'
  | 'check-password'
  | 'installed-build'
  | 'inspect'
  | 'facts'
  | 'firewalls'
  | 'install-packages'
  | 'check-machine'
  | 'check-server'
  | 'inspect-server'
  | 'check-data-disk'
  | 'set-aside-etcd'
  | 'inspect-docker'
  | 'configure-docker'
  | 'inspect-production'
  | 'enable-auto-updates'
  | 'probe-pod-network'

/** The text of a script in bin/install/files/remote, with `args` as its positional parameters. */
export function loadScript(name: ScriptName, args: readonly string[] = []): string {
  return `${shellCommand(['set', '--', ...args])}\n${readProgram(`${name}.sh`)}`
}

/** A line that runs an operation of network.pl. */
export function networkCommand(operation: 'sockets' | 'source' | 'answer' | 'send', ...args: string[]): string {
  return `${shellCommand(['perl', '-e', readProgram('network.pl'), operation, ...args])}\n`
}

function readProgram(file: string): string {
  return readFileSync(join(shippedFiles('install'), 'remote', file), 'utf8')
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

/** All values of a name that a script prints repeatedly. */
export function parseList(output: string, name: string): string[] {
  const prefix = `${name}=`
  return output.split('\n').flatMap((line) => (line.startsWith(prefix) ? line.slice(prefix.length) : []))
}
