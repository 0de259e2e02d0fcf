/**
 * The host of the VM scenarios: a home directory that caches images and saved guests, and a network namespace that has
 * only loopback, so that no guest can reach another host.
 */
import { createHash } from 'node:crypto'
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { type RunningProcess, runProcess, startProcess } from '../processes/process.ts'
import { type Requirement, suiteOf } from '../requirements.ts'

export const ROOT = resolve(import.meta.dirname, '../../..')
export const HOME = process.env.FLOTILLA_VM_HOME ?? join(ROOT, 'node_modules/.cache/vm')
/** Everything in it belongs to one build of Flotilla. Commands run here. */
export const WORK = join(HOME, 'work')
export const OS_DATA = join(HOME, '.local/share/flotilla-os')
/** The limit for any one step; the test helpers multiply it. */
export const STEP = { timeoutMs: 360_000 }

const NEEDS: readonly Requirement[] = [
  'root',
  'namespaces',
  'iproute2',
  'mmdebstrap',
  'rauc',
  'grub in qemu',
  'kubectl',
]
const ENV = {
  HOME,
  PATH: `${HOME}/bin:${process.env.PATH}`,
  XDG_DATA_HOME: undefined,
  XDG_CACHE_HOME: undefined,
  SSH_AUTH_SOCK: undefined,
  KUBECONFIG: join(WORK, 'kubeconfig'),
}

let namespace: RunningProcess | undefined
const started: RunningProcess[] = []

/** Appends to trace.log, because the runner shows a file's output only when it ends. */
export function trace(text: string): void {
  appendFileSync(join(HOME, 'trace.log'), `${new Date().toISOString().slice(11, 19)} ${text.trimEnd()}\n`)
}

/** Declares and runs a file's only test. */
export function vmTest(title: string, run: () => Promise<void>): void {
  const test = suiteOf('virtual machines', { needs: NEEDS })
  test(title, async () => {
    prepareHome()
    trace(`=== ${title}`)
    namespace = await startProcess([
      'unshare',
      '--net',
      'sh',
      '-c',
      'ip link set lo up && echo up && exec sleep infinity',
    ])
    try {
      await namespace.waitForLine(/^up$/)
      await run()
      trace('=== passed')
    } catch (error) {
      trace(`=== failed: ${(error as Error).message}`)
      throw error
    } finally {
      for (const each of [...started, namespace]) await each.stop('SIGKILL')
    }
  })
  test.run()
}

/** Discards the images of another build. */
function prepareHome(): void {
  const hash = createHash('sha256')
  for (const name of readdirSync(join(ROOT, 'dist')).toSorted())
    if (name.endsWith('.js')) hash.update(readFileSync(join(ROOT, 'dist', name)))
  for (const directory of ['bin/os/files', 'bin/install/files'])
    for (const name of readdirSync(join(ROOT, directory), { recursive: true, encoding: 'utf8' }).toSorted())
      if (statSync(join(ROOT, directory, name)).isFile()) hash.update(readFileSync(join(ROOT, directory, name)))
  const marker = join(WORK, `build-${hash.digest('hex').slice(0, 16)}`)
  if (!existsSync(marker) && !process.env.FLOTILLA_VM_KEEP) rmSync(WORK, { recursive: true, force: true })
  for (const directory of [WORK, join(HOME, 'bin'), join(HOME, '.ssh')]) mkdirSync(directory, { recursive: true })
  writeFileSync(marker, '')
  writeFileSync(join(HOME, 'bin/flotilla'), `#!/bin/sh\nexec '${process.execPath}' '${ROOT}/dist/flotilla.js' "$@"\n`, {
    mode: 0o755,
  })
}

const isolated = (argv: readonly string[]) => ['nsenter', `--net=/proc/${namespace?.pid}/ns/net`, ...argv]

/** Runs a program in the guests' network namespace. */
export function runIsolated(argv: readonly string[], stdin = '') {
  return runProcess(isolated(argv), { ...STEP, cwd: WORK, env: ENV, stdin })
}

/** Starts a shell command in the guests' network namespace. It is killed when the scenario ends. */
export async function startIsolated(command: string): Promise<RunningProcess> {
  trace(`$ ${command} &`)
  const running = await startProcess(isolated(['bash', '-c', `exec ${command}`]), { cwd: WORK, env: ENV })
  started.push(running)
  return running
}

/** Runs a shell script that must succeed. It can reach the Debian mirror. */
export async function shell(script: string): Promise<string> {
  trace(`$ ${script}`)
  const { code, stdout, stderr } = await runProcess(['bash', '-ec', script], { ...STEP, cwd: WORK, env: ENV })
  assert.is(code, 0, `${script}\n${stdout}${stderr}`)
  return stdout
}
