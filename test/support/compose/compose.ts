/** A user's side of a Compose project: its files, and a Docker on which Compose builds and runs it. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Engine } from '../../../node-agent/pods/engine.ts'
import { startDockerd } from '../pods/dockerd.ts'
import { runProcess, type StartOptions } from '../processes/process.ts'
import { composeCommand } from '../requirements.ts'
import { tempDir } from '../temp-dir.ts'

/** What `startUserDocker` requires. A test that only parses projects needs just `compose`. */
export const USER_DOCKER_REQUIREMENTS = ['root', 'namespaces', 'iproute2', 'iptables', 'docker', 'compose'] as const

const COMMAND_TIMEOUT_MS = 120_000

/** Contents by path. A file that starts with `#!` is executable. */
export type ProjectFiles = Readonly<Record<string, string>>

interface CommandOptions extends StartOptions {
  readonly timeoutMs?: number
}

/** The commands return their standard output, and reject with their standard error if they fail. */
export interface UserDocker extends AsyncDisposable {
  /** It starts with one image, `BUSYBOX`. */
  readonly engine: Engine
  readonly pid: number
  /** Points `docker`, Compose and `flotilla` at this engine. */
  readonly env: Readonly<Record<string, string>>
  docker(args: readonly string[], options?: CommandOptions): Promise<string>
  /** Runs Compose in the project's directory. */
  compose(directory: string, args: readonly string[], options?: CommandOptions): Promise<string>
  /** Runs a shell script in the engine's network and mount namespaces, where ports are published. */
  onHost(script: string): Promise<string>
}

/** Adds or replaces files in a directory. */
export function writeFiles(directory: string, files: ProjectFiles): void {
  for (const [path, content] of Object.entries(files)) {
    const file = join(directory, path)
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, content, { mode: content.startsWith('#!') ? 0o755 : 0o644 })
  }
}

/** Returns a new temporary directory with the files. Compose names the project after it. */
export function writeProject(name: string, files: ProjectFiles): string {
  const directory = join(tempDir(), name)
  mkdirSync(directory)
  writeFiles(directory, files)
  return directory
}

/** Starts a Docker in its own network namespace, which has no route to the host or to anywhere else. */
export async function startUserDocker(): Promise<UserDocker> {
  const compose = composeCommand()
  if (compose === undefined) throw new Error('Compose is not installed; run "bash .ci/install"')
  const dockerd = await startDockerd({ defaultBridge: true })
  // An empty context keeps the developer's own from overriding DOCKER_HOST.
  const env = { DOCKER_HOST: `unix://${dockerd.socket}`, DOCKER_CONTEXT: '' }

  async function run(argv: readonly string[], options: CommandOptions = {}): Promise<string> {
    const settings = { timeoutMs: COMMAND_TIMEOUT_MS, ...options, env: { ...env, ...options.env } }
    const { code, stdout, stderr } = await runProcess(argv, settings)
    if (code !== 0) throw new Error(`${argv.join(' ')} exited with ${code}:\n${stderr}`)
    return stdout
  }

  return {
    engine: dockerd.engine,
    pid: dockerd.pid,
    env,
    docker: (args, options) => run(['docker', ...args], options),
    compose: (directory, args, options) => run([...compose, ...args], { ...options, cwd: directory }),
    onHost: (script) => run(['nsenter', `--target=${dockerd.pid}`, '--net', '--mount', '--', 'sh', '-c', script]),
    [Symbol.asyncDispose]: () => Promise.resolve(dockerd[Symbol.asyncDispose]()),
  }
}
