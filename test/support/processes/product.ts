/**
 * Starts the built bundle as users do, each process with its own data directory and ports. FLOTILLA_TEST_BUNDLE selects
 * a build other than dist/, such as a packaged or older one.
 */
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { tempDir } from '../temp-dir.ts'
import { type Exit, type Finished, type RunningProcess, runProcess, startProcess } from './process.ts'

export const BUNDLE = process.env.FLOTILLA_TEST_BUNDLE ?? resolve(import.meta.dirname, '../../../dist/flotilla.js')
export const QUICKSTART = resolve(import.meta.dirname, '../../../manifests/quickstart')

export interface ProductOptions {
  /** Default: a new empty directory. */
  readonly dataDir?: string
  readonly env?: Readonly<Record<string, string | undefined>>
  /** Command prefix, such as `setpriv` and its options. */
  readonly before?: readonly string[]
  /** node and the bundle, where the process sees them elsewhere. */
  readonly program?: readonly string[]
  readonly timeoutMs?: number
  /** Replaces the default timeout of the admin client's requests. */
  readonly requestTimeoutMs?: number
}

export interface Product extends AsyncDisposable {
  readonly dataDir: string
  readonly kubeconfig: string
  /** `<data-dir>/endpoints.json`. */
  readonly endpoints: Readonly<Record<string, string>>
  /** From the start of the process to its ready line. */
  readonly readyAfterMs: number
  readonly process: RunningProcess
  /** An API client with admin credentials. */
  readonly admin: ApiClient
  /** Sends a signal (default SIGINT, like Ctrl-C) and waits for the exit. A second call waits for the first. */
  stop(signal?: NodeJS.Signals): Promise<Exit>
}

const PROGRAM = [process.execPath, BUNDLE]
const READY_TIMEOUT_MS = 60_000
const STOP_TIMEOUT_MS = 30_000
const COMMAND_TIMEOUT_MS = 20_000
/** Variables that could redirect the command to another server. */
const UNSET = { KUBECONFIG: undefined, FLOTILLA_KUBECONFIG: undefined, FLOTILLA_DATA_DIR: undefined }

/** Starts `flotilla up` or `flotilla server` on a free port and waits for the ready line. */
export async function startProduct(args: readonly string[], options: ProductOptions = {}): Promise<Product> {
  const { dataDir = tempDir(), env, before = [], program = PROGRAM, timeoutMs = READY_TIMEOUT_MS } = options
  const listen = args.includes('--listen') || env?.FLOTILLA_LISTEN ? [] : ['--listen', '127.0.0.1:0']
  const legacy =
    args.includes('--legacy-listen') || env?.FLOTILLA_LEGACY_LISTEN ? [] : ['--legacy-listen', '127.0.0.1:0']
  const fleet = args.includes('--fleet-listen') || env?.FLOTILLA_FLEET_LISTEN ? [] : ['--fleet-listen', '127.0.0.1:0']
  const directory = env?.FLOTILLA_DATA_DIR ? [] : ['--data-dir', dataDir]
  const argv = [...before, ...program, ...args, ...listen, ...legacy, ...fleet, ...directory]
  const startMs = performance.now()
  const running = await startProcess(argv, { env: { ...UNSET, ...env } })
  const [, kubeconfig = ''] = await running.waitForLine(/^ready: kubeconfig (.+)$/, { timeoutMs }).catch(giveUp)
  const readyAfterMs = performance.now() - startMs
  async function giveUp(error: unknown): Promise<never> {
    await running.stop('SIGINT', { timeoutMs: STOP_TIMEOUT_MS })
    throw error
  }
  const { requestTimeoutMs } = options
  const admin = connect({ kubeconfigPath: kubeconfig, ...(requestTimeoutMs && { timeoutMs: requestTimeoutMs }) })
  let stopped: Promise<Exit> | undefined
  async function end(signal: NodeJS.Signals): Promise<Exit> {
    await admin.close()
    return running.stop(signal, { timeoutMs: STOP_TIMEOUT_MS })
  }
  const stop = (signal: NodeJS.Signals = 'SIGINT') => (stopped ??= end(signal))
  return {
    dataDir,
    kubeconfig,
    endpoints: JSON.parse(readFileSync(join(dataDir, 'endpoints.json'), 'utf8')),
    readyAfterMs,
    process: running,
    admin,
    stop,
    async [Symbol.asyncDispose]() {
      await stop()
    },
  }
}

function commandEnvironment(kubeconfig: string) {
  return { ...UNSET, KUBECONFIG: kubeconfig, NO_COLOR: '1' }
}

export interface FlotillaOptions {
  readonly kubeconfig: string
  readonly input?: string
  readonly timeoutMs?: number
  readonly cwd?: string
  /** Added to this process's environment. */
  readonly env?: Readonly<Record<string, string | undefined>>
}

/** Runs one `flotilla` command to completion, with the kubeconfig in its environment. */
export function flotilla(
  args: readonly string[],
  { kubeconfig, input = '', timeoutMs = COMMAND_TIMEOUT_MS, cwd, env }: FlotillaOptions,
): Promise<Finished> {
  const environment = { ...commandEnvironment(kubeconfig), ...env }
  const options = { env: environment, stdin: input, timeoutMs, ...(cwd && { cwd }) }
  return runProcess([...PROGRAM, ...args], options)
}

/** Starts a long-running command, such as `watch`. Bind it with `await using`, or call `stop()`. */
export function startFlotilla(args: readonly string[], kubeconfig: string, env = {}): Promise<RunningProcess> {
  return startProcess([...PROGRAM, ...args], { env: { ...commandEnvironment(kubeconfig), ...env } })
}
