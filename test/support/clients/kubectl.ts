/**
 * The kubectl versions under test. Debian's 1.20 supports only OpenAPI v2 and SPDY; if another kubectl is on PATH, its
 * package is downloaded once and unpacked under node_modules/.cache. A newer kubectl is used if present. Commands for
 * one server share a home directory and ignore the developer's proxy and KUBECONFIG.
 */
import { access, mkdir, mkdtemp, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type Finished, type RunningProcess, runProcess, startProcess } from '../processes/process.ts'
import { newKubectl, oldKubectl } from '../requirements.ts'
import { tempDir } from '../temp-dir.ts'

export interface KubectlOptions {
  readonly kubeconfig: string
}

export interface KubectlRunOptions extends KubectlOptions {
  /** Standard input of the command. */
  readonly input?: string
  /** The editor that `edit` starts. */
  readonly editor?: string
  /** How long it may take before it is killed and the call rejects; 30 s by default. */
  readonly timeoutMs?: number
}

export interface KubectlResult {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

export interface Kubectl {
  readonly path: string
  /** The minor release: `1.20`, or `1.34` for any newer one. */
  readonly version: '1.20' | '1.34'
  run(args: readonly string[], options: KubectlRunOptions): Promise<KubectlResult>
  /** Starts a long-running command, such as a watch. Bind it with `await using`, or call `stop()`. */
  start(args: readonly string[], options: KubectlOptions): Promise<RunningProcess>
}

const PACKAGE = 'kubernetes-client'
const CACHE = join(import.meta.dirname, '../../../node_modules/.cache')
const UNPACKED = join(CACHE, 'kubectl-1.20')
const RUN_TIMEOUT_MS = 30_000
const FETCH_TIMEOUT_MS = 120_000
/** Variables that could redirect kubectl to another server. */
const UNSET = ['KUBECONFIG', 'HTTP_PROXY', 'HTTPS_PROXY', 'ALL_PROXY', 'http_proxy', 'https_proxy', 'all_proxy']

/**
 * Returns the available kubectls, oldest first: always 1.20, and a newer one if it is on PATH. Rejects with
 * instructions if 1.20 cannot be found or downloaded, so a test never passes because kubectl is missing.
 */
export async function kubectls(): Promise<readonly Kubectl[]> {
  if (oldKubectl() === undefined) await fetchOldKubectl()
  const [old, recent] = [oldKubectl(), newKubectl()]
  if (old === undefined) throw new Error(`the package ${PACKAGE} of this distribution holds no kubectl 1.20`)
  if (recent === undefined) console.log('kubectl: no newer one on PATH, testing with 1.20 alone')
  return [kubectlAt(old, '1.20'), ...(recent === undefined ? [] : [kubectlAt(recent, '1.34')])]
}

/** The newer kubectl on PATH, for suites that need `kubectl 1.34`. Downloads nothing. */
export function recentKubectl(): Kubectl {
  const path = newKubectl()
  if (path === undefined) throw new Error('no kubectl 1.34 or newer is on PATH')
  return kubectlAt(path, '1.34')
}

function kubectlAt(path: string, version: Kubectl['version']): Kubectl {
  const homes = new Map<string, string>()
  const homeFor = (kubeconfig: string): string => {
    const home = homes.get(kubeconfig) ?? tempDir() // removed when the test process exits
    homes.set(kubeconfig, home)
    return home
  }
  return {
    path,
    version,
    async run(args, { kubeconfig, input, editor, timeoutMs = RUN_TIMEOUT_MS }) {
      // kubectl is short-lived, and garbage collection would take a quarter of its run time.
      const env = { ...environment(homeFor(kubeconfig)), KUBE_EDITOR: editor, GOGC: 'off' }
      const options = { env, timeoutMs, ...(input !== undefined && { stdin: input }) }
      return resultOf(await runProcess([path, '--kubeconfig', kubeconfig, ...args], options), args)
    },
    start: (args, { kubeconfig }) =>
      startProcess([path, '--kubeconfig', kubeconfig, ...args], { env: environment(homeFor(kubeconfig)) }),
  }
}

function environment(home: string): Record<string, string | undefined> {
  return { ...Object.fromEntries(UNSET.map((name) => [name, undefined])), HOME: home }
}

function resultOf({ code, signal, stdout, stderr }: Finished, args: readonly string[]): KubectlResult {
  if (code === null) throw new Error(`kubectl ${args.join(' ')} was ended by ${signal}: ${stderr}`)
  return { code, stdout, stderr }
}

/** Unpacks into a temporary directory and renames it, so that concurrent tests never see a partial package. */
async function fetchOldKubectl(): Promise<void> {
  await mkdir(CACHE, { recursive: true })
  const directory = await mkdtemp(join(CACHE, 'kubectl-'))
  try {
    await must(['apt-get', 'download', PACKAGE], directory)
    const archive = (await readdir(directory)).find((name) => name.endsWith('.deb'))
    if (archive === undefined) throw new Error('apt-get left no package')
    await must(['dpkg', '-x', archive, 'tree'], directory)
    await rename(join(directory, 'tree'), UNPACKED).catch((error: unknown) => acceptIfThere(error))
  } catch (cause) {
    throw new Error(`no kubectl 1.20: install it, or let "apt-get download ${PACKAGE}" work`, { cause })
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** Another test file may have unpacked the package first. */
async function acceptIfThere(error: unknown): Promise<void> {
  await access(join(UNPACKED, 'usr/bin/kubectl')).catch(() => Promise.reject(error))
}

async function must(command: readonly string[], cwd: string): Promise<void> {
  const { code, stderr } = await runProcess(command, { cwd, timeoutMs: FETCH_TIMEOUT_MS })
  if (code !== 0) throw new Error(`${command.join(' ')} exited with ${code}: ${stderr}`)
}
