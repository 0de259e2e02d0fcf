/** Runs `docker compose config`, which needs no Docker daemon. */

import { parse } from 'yaml'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { type CommandResult, run } from '../../lib/os/command.ts'
import type { ComposeCommand } from './program.ts'
import { ComposeConfig } from './schema.ts'

/** `include` may fetch a Git repository. */
const CONFIG_TIMEOUT_MS = 120_000
const MAX_CONFIG_BYTES = 32 * 2 ** 20
const YAML_OPTIONS = { logLevel: 'error', prettyErrors: false } as const

function runCompose(
  [program, ...args]: ComposeCommand,
  signal: AbortSignal,
  { input = '', cwd = process.cwd(), env = process.env } = {},
): Promise<CommandResult> {
  return run(program, args, {
    env,
    cwd,
    timeoutMs: CONFIG_TIMEOUT_MS,
    maxOutputBytes: MAX_CONFIG_BYTES,
    what: 'docker compose config',
    input,
    signal,
  })
}

export async function runConfig(
  command: ComposeCommand,
  signal: AbortSignal,
  options: { readonly input?: string; readonly cwd?: string; readonly env?: NodeJS.ProcessEnv } = {},
): Promise<{ readonly config: ComposeConfig; readonly messages: readonly string[] }> {
  const { code, stdout, stderr } = await runCompose(command, signal, options)
  const messages = [...new Set(stderr.split('\n').map(parseLogLine))].filter((message) => message !== '')
  if (code !== 0)
    throw new ProjectError(`Compose cannot load the project: ${messages.join('; ') || `exit status ${code}`}`)

  // The JSON format drops the x- keys of services. Compose doubles every $, so that its output is valid input.
  const document: unknown = parse(stdout.replaceAll('$$', '$'), YAML_OPTIONS)
  const { data: config, error } = ComposeConfig.safeParse(document)
  if (config !== undefined) return { config, messages }
  const paths = error.issues.map(({ path }) => path.join('.')).join(', ')
  throw new ProjectError(`Compose printed ${paths} in an unknown form; check those keys, or upgrade Compose`)
}

/** Without a terminal, Compose logs `time="…" level=warning msg="…"`. */
function parseLogLine(line: string): string {
  const start = line.indexOf(' msg="')
  if (!line.startsWith('time=') || start < 0) return line.trim()
  const quoted = line.slice(start + ' msg='.length, line.lastIndexOf('"') + 1)
  try {
    return String(JSON.parse(quoted)).trim()
  } catch {
    return quoted
  }
}

/** `config` omits these values, so Compose resolves a second project, whose only service inherits the variables. */
export async function readVariables(
  command: ComposeCommand,
  names: readonly string[],
  signal: AbortSignal,
  env = process.env,
): Promise<Map<string, string>> {
  if (names.length === 0) return new Map()
  const input = JSON.stringify({ services: { reader: { image: 'none', environment: [...new Set(names)] } } })
  const { config } = await runConfig([...command, '-p', 'variables', '-f', '-', 'config'], signal, { input, env })
  const entries = Object.entries(config.services.reader?.environment ?? {})
  return new Map(entries.flatMap(([name, value]) => (value === null ? [] : [[name, value] as const])))
}

/** The project without one step of loading. Undefined if it needs that step, as for a variable in an `include`. */
export async function readUnresolved(
  command: ComposeCommand,
  flag: '--no-interpolate' | '--no-env-resolution',
  signal: AbortSignal,
): Promise<Record<string, unknown> | undefined> {
  const { code, stdout } = await runCompose([...command, 'config', flag], signal)
  return code === 0 ? parse(stdout, YAML_OPTIONS) : undefined
}
