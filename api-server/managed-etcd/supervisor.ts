/**
 * Supervises etcd as a child process and restarts it with backoff. If it has never served and exits immediately several
 * times in a row, the supervisor gives up and reports etcd's last error. It also gives up if the member was removed or
 * crashes repeatedly on its data.
 *
 * etcd must not outlive the server. Where setpriv (util-linux) exists, it sets PR_SET_PDEATHSIG, which Node cannot do.
 * In addition, a pid file lets the next server kill an orphan. etcd itself locks its data directory.
 */
// biome-ignore lint/style/noRestrictedImports: supervises a daemon
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { createBackoff } from '../../lib/async/backoff.ts'
import { tryParseObject } from '../../lib/encoding/json.ts'
import { environment, findInPath } from './binary.ts'
import { CLIENT_NAME, type EtcdFiles, PEER_USER } from './certificates.ts'
import type { MemberFile } from './member.ts'
import type { ClientSocket } from './socket.ts'
import { batchOptions, GO_SETTINGS, RAFT_TIMING, SNAPSHOT_COUNT } from './tuning.ts'

interface ChildOptions {
  readonly binary: string
  readonly arguments: readonly string[]
  readonly socket?: ClientSocket | undefined
  readonly pidFile: string
  readonly log: Logger
}

export interface EtcdChild {
  /** Undefined between two runs. */
  readonly pid: number | undefined
  /** Set once the supervisor stops restarting etcd. */
  readonly failure: PermanentFailure | undefined
  /** Resolves with `failure`. Stays pending after `stop`. */
  readonly failed: Promise<PermanentFailure>
  /** The last significant log message, for error reports. */
  readonly lastError: string | undefined
  /** Records that etcd has served. From then on, short runs alone do not end the restarts. */
  hasServed(): void
  /** Stops etcd and starts it again. Resolves when the old process has exited. */
  restart(): Promise<void>
  /** Sends SIGTERM, then SIGKILL after three seconds. Resolves when etcd has exited. */
  stop(): Promise<void>
}

export interface PermanentFailure {
  /** `removed` from the cluster, `damaged` data, or any other reason why etcd is `unable to run` on this host. */
  readonly kind: 'removed' | 'damaged' | 'unable to run'
  readonly message: string
}

const RESTART_BACKOFF = { firstMs: 200, maxMs: 10_000, jitter: 0 }
/** A run of this length resets the backoff. */
const HEALTHY_AFTER_MS = 30_000
/** The supervisor gives up after MAX_SHORT_RUNS consecutive runs shorter than this. */
const SHORT_RUN_MS = 5_000
const MAX_SHORT_RUNS = 5
/** A large database takes longer than a short run to load, so these crashes are counted separately. */
const MAX_DATA_CRASHES = 3
const STOP_MS = 3_000
/** etcd's log messages after its member was removed. A restart cannot help then. */
const REMOVED = /has been permanently removed from the cluster|the member has been removed/

/** Does not wait until etcd serves. */
export async function superviseEtcd(options: ChildOptions): Promise<EtcdChild> {
  const stop = new AbortController()
  const state: State = {
    child: undefined,
    failure: undefined,
    lastError: undefined,
    crash: undefined,
    hasServed: false,
    isRestartRequested: false,
  }
  const ended = keepRunning(options, state, stop.signal)
  return {
    get pid() {
      return state.child?.pid
    },
    failed: new Promise((resolve) => void ended.then(() => state.failure && resolve(state.failure))),
    get failure() {
      return state.failure
    },
    get lastError() {
      return state.lastError
    },
    hasServed() {
      state.hasServed = true
    },
    async restart() {
      const { child } = state
      if (child === undefined) return
      state.isRestartRequested = true
      const closed = once(child, 'close')
      void terminate(child)
      await closed
    },
    async stop() {
      stop.abort()
      await ended
      // A stale file is harmless, and a failed disk must not hide why the server stops.
      await rm(options.pidFile, { force: true }).catch(() => undefined)
    },
  }
}

interface State {
  child: ChildProcess | undefined
  failure: PermanentFailure | undefined
  lastError: string | undefined
  /** The first fatal message of the last run. A stack trace follows it. */
  crash: string | undefined
  hasServed: boolean
  /** The next exit is a requested restart. */
  isRestartRequested: boolean
}

async function keepRunning(options: ChildOptions, state: State, signal: AbortSignal): Promise<void> {
  const backoff = createBackoff(RESTART_BACKOFF)
  let shortRuns = 0
  let dataCrashes = 0
  while (!signal.aborted) {
    const startedMs = performance.now()
    const exit = await runOnce(options, state, signal).catch((error: unknown) => String(error))
    if (signal.aborted) return
    if (state.isRestartRequested) {
      state.isRestartRequested = false
      continue
    }
    const ranMs = performance.now() - startedMs
    shortRuns = ranMs < SHORT_RUN_MS && !state.hasServed ? shortRuns + 1 : 0
    dataCrashes = ranMs < HEALTHY_AFTER_MS && indicatesDamage(state.crash ?? '') ? dataCrashes + 1 : 0
    state.failure ??= failureAfter({ shortRuns, dataCrashes, exit }, options.binary, state)
    if (state.failure !== undefined) {
      options.log.error({ reason: state.failure.message }, 'giving up on restarting etcd')
      return
    }
    if (ranMs > HEALTHY_AFTER_MS) backoff.reset()
    const backoffMs = backoff.nextMs()
    options.log.warn({ exit, lastError: state.lastError, backoffMs }, 'etcd exited, restarting it')
    await delay(backoffMs, undefined, { signal }).catch(() => undefined)
  }
}

function failureAfter(
  { shortRuns, dataCrashes, exit }: { readonly shortRuns: number; readonly dataCrashes: number; readonly exit: string },
  binary: string,
  { crash = '', lastError }: State,
): PermanentFailure | undefined {
  if (dataCrashes >= MAX_DATA_CRASHES) return { kind: 'damaged', message: crash }
  if (shortRuns < MAX_SHORT_RUNS) return undefined
  const output = lastError === undefined ? 'no output' : `last output: ${lastError}`
  return { kind: 'unable to run', message: `${binary} exits immediately after starting (${exit}); ${output}` }
}

/** Resolves with a description of the exit. */
async function runOnce(options: ChildOptions, state: State, signal: AbortSignal): Promise<string> {
  const { binary, socket, pidFile, log } = options
  if (socket !== undefined) await socket.reset()
  const cwd = socket?.directory
  const setpriv = findInPath('setpriv')
  const argv = [...(setpriv ? [setpriv, '--pdeathsig', 'KILL', '--'] : []), binary, ...options.arguments]
  const [program = binary, ...args] = argv
  const env = { ...GO_SETTINGS, ...environment() }
  // A separate session shields etcd from Ctrl-C, so that the server can close its store before etcd stops.
  const child = spawn(program, args, { cwd, stdio: ['ignore', 'ignore', 'pipe'], detached: true, env })
  const closed = once(child, 'close') as Promise<[number | null, NodeJS.Signals | null]>
  closed.catch(() => undefined)
  state.child = child
  forwardLogs(child, state, log)
  const stop = () => void terminate(child)
  signal.addEventListener('abort', stop, { once: true })
  if (signal.aborted) stop()
  try {
    // etcd is already running, so it must stay supervised even if the disk is full.
    if (child.pid !== undefined)
      await writeFile(pidFile, String(child.pid), { mode: 0o600 }).catch((err: unknown) =>
        log.warn({ err, pidFile }, 'cannot write the pid file of etcd'),
      )
    const [code, signalName] = await closed
    return signalName === null ? `exited with ${code}` : `was killed by ${signalName}`
  } finally {
    signal.removeEventListener('abort', stop)
    state.child = undefined
  }
}

function forwardLogs(child: ChildProcess, state: State, log: Logger): void {
  if (child.stderr === null) return
  let isFirst = true
  state.crash = undefined
  createInterface({ input: child.stderr }).on('line', (line) => {
    if (state.failure === undefined && REMOVED.test(line)) {
      state.failure = { kind: 'removed', message: 'this member was removed from the cluster' }
      void terminate(child)
    }
    const output = parseEtcdLogLine(line)
    // A flag error is the first line of the output; the usage text follows it.
    const isPlain = output.text === line
    const isFatal = isPlain ? GO_CRASH.test(line) : output.level === 'error'
    if (isFatal) state.crash ??= formatLogLine(output)
    if (isFatal || (isFirst && isPlain) || output.level === 'warn')
      state.lastError = state.crash ?? formatLogLine(output)
    isFirst = false
    log[output.level]({ etcd: output.fields }, output.text)
  })
}

const GO_CRASH = /^(?:panic: |fatal error: |unexpected fault address|SIG[A-Z]+: )/
/** etcd does not validate its files: depending on the damage, bbolt, raft or the WAL decoder panics or faults. */
const DAMAGE =
  /^panic: |fault address|SIGBUS|\bwal|\bsnap|\bcrc|proto: |unexpected EOF|database|backend|corrupt|out of range|unmarshal|input\/output/i
const HOST_PROBLEM =
  /no space|quota|denied|not permitted|read-only|input\/output|too many open|of memory|allocate|temporarily|locked|timeout|listen tcp|downgrade/i

/** Whether etcd's fatal message points to its files rather than to the host. */
export function indicatesDamage(crash: string): boolean {
  const withoutPaths = crash.replaceAll(/\s\/\S+/g, '')
  return DAMAGE.test(withoutPaths) && !HOST_PROBLEM.test(withoutPaths)
}

function formatLogLine({ text, fields }: LogLine): string {
  return typeof fields.error === 'string' ? `${text}: ${fields.error}` : text
}

async function terminate(child: ChildProcess): Promise<void> {
  child.kill('SIGTERM')
  await delay(STOP_MS, undefined, { ref: false })
  if (child.exitCode === null && child.signalCode === null) child.kill('SIGKILL')
}

/** Kills an etcd that outlived its server, unless the pid has been reused. Throws if that server is still running. */
export async function killOrphanedEtcd(pidFile: string, dataDirectory: string, log: Logger): Promise<void> {
  const pid = Number(await readFile(pidFile, 'utf8').catch(() => '0'))
  for (let tries = 0; (await isManagedEtcd(pid, dataDirectory)) && tries < STOP_MS / 100; tries++) {
    const parent = await parentOf(pid)
    if ((await commandOf(parent)).includes('server'))
      throw new Error(`another flotilla server (pid ${parent}) runs on this data directory: stop it first`)
    if (tries === 0) log.warn({ pid }, 'killing an etcd that outlived its server')
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // The process has already exited.
    }
    await delay(100)
  }
}

export async function isManagedEtcd(pid: number, dataDirectory: string): Promise<boolean> {
  if (!Number.isInteger(pid) || pid <= 1) return false
  return (await commandOf(pid)).includes(`--data-dir=${dataDirectory}`)
}

async function commandOf(pid: number): Promise<string[]> {
  return (await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')).split('\0')
}

/** After the original parent has exited, this is init or a subreaper. */
async function parentOf(pid: number): Promise<number> {
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '')
  return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1] ?? 0)
}

export interface EtcdCommand {
  readonly member: MemberFile
  readonly dataDirectory: string
  readonly files: EtcdFiles
  /** An additional client listener. */
  readonly socketUrl?: string | undefined
  readonly bootstrap: Bootstrap
  /** Starts a single-member cluster from the existing data. */
  readonly isForced?: boolean
  /** etcd's own default (2 GiB) unless given. */
  readonly quotaBytes?: number | undefined
  /** Of the binary. Without it, flags whose names depend on it are left out. */
  readonly version?: string
}

/** Fits the stored form of the largest API object (3 MiB). etcd warns about higher values. */
const MAX_REQUEST_BYTES = 10 * 1024 ** 2

/** The initial cluster. etcd uses it only while its data directory is empty. */
export type Bootstrap =
  | { readonly state: 'new' | 'existing'; readonly peers: readonly { readonly name: string; readonly url: string }[] }
  /** Members find each other through etcd's discovery service. */
  | { readonly state: 'discovery'; readonly url: string }

/**
 * etcd's command line. Every option exists in all versions from 3.4.
 *
 * Auto-compaction stays off, because the API server decides how much history its watchers need. Any certificate from
 * the cluster CA passes the chain check, so specific names are required as well.
 */
export function etcdArguments(command: EtcdCommand): string[] {
  const { member, dataDirectory, files, socketUrl, bootstrap, isForced, quotaBytes } = command
  const { name, clientListen, clientUrl, peerListen, peerUrl } = member
  const options: Record<string, string | undefined> = {
    name,
    'data-dir': dataDirectory,
    'listen-client-urls': [`https://${clientListen}`, socketUrl].filter(Boolean).join(','),
    'advertise-client-urls': clientUrl,
    'listen-peer-urls': `https://${peerListen}`,
    'initial-advertise-peer-urls': peerUrl,
    ...bootstrapOptions(bootstrap, name),
    'force-new-cluster': isForced ? 'true' : undefined,
    'trusted-ca-file': files.ca,
    'cert-file': files.server.certificate,
    'key-file': files.server.key,
    'client-cert-auth': 'true',
    'client-cert-allowed-hostname': CLIENT_NAME,
    'peer-trusted-ca-file': files.ca,
    'peer-cert-file': files.peer.certificate,
    'peer-key-file': files.peer.key,
    'peer-client-cert-auth': 'true',
    'peer-cert-allowed-cn': PEER_USER,
    // The gateway is unused, and would connect with a name that etcd rejects.
    'enable-grpc-gateway': 'false',
    // Keeps a rejoining member from deposing a healthy leader.
    'pre-vote': 'true',
    'max-request-bytes': String(MAX_REQUEST_BYTES),
    'snapshot-count': String(SNAPSHOT_COUNT),
    'quota-backend-bytes': quotaBytes === undefined ? undefined : String(quotaBytes),
    ...RAFT_TIMING,
    ...batchOptions(command.version, quotaBytes),
    logger: 'zap',
    'log-outputs': 'stderr',
    'log-level': 'info',
  }
  return Object.entries(options).flatMap(([option, value]) => (value === undefined ? [] : [`--${option}=${value}`]))
}

/**
 * etcd derives cluster IDs from the token and the URLs. A unique token distinguishes a recreated cluster from the old
 * one.
 */
function bootstrapOptions(bootstrap: Bootstrap, name: string): Record<string, string> {
  if (bootstrap.state === 'discovery') return { discovery: bootstrap.url }
  const cluster = bootstrap.peers.map(({ name, url }) => `${name}=${url}`).join(',')
  const token = bootstrap.state === 'new' ? { 'initial-cluster-token': name } : {}
  return { 'initial-cluster': cluster, 'initial-cluster-state': bootstrap.state, ...token }
}

interface LogLine {
  readonly level: 'debug' | 'info' | 'warn' | 'error'
  readonly text: string
  readonly fields: Readonly<Record<string, unknown>>
}

/** `fatal` and `panic` terminate etcd, not the server. */
const LEVELS: Readonly<Record<string, LogLine['level']>> = {
  debug: 'debug',
  info: 'debug',
  warn: 'info',
  error: 'warn',
  dpanic: 'error',
  panic: 'error',
  fatal: 'error',
}

/**
 * Converts a line of etcd's zap JSON log and lowers its level. Other lines, such as a Go panic, pass through unchanged.
 */
export function parseEtcdLogLine(line: string): LogLine {
  const parsed = tryParseObject(line)
  if (parsed === undefined) return { level: 'info', text: line, fields: {} }
  const { level, ts: _, caller: __, msg, ...fields } = parsed
  return { level: LEVELS[String(level)] ?? 'info', text: String(msg), fields }
}
