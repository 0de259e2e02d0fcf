/** `flotilla bootstrap`: the loop that takes a host from a bootstrap URL to membership, and answers the other hosts. */
import { createHash } from 'node:crypto'
import { resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { hasExpired } from '../../../lib/domain/access/bootstrap-token.ts'
import { BOOTSTRAP_PORT } from '../../../lib/domain/join/bootstrap-url.ts'
import { tryLock } from '../../../lib/os/socket-lock.ts'
import { openDataDir } from '../../daemons/daemon.ts'
import type { InstallContext } from '../install.ts'
import { createIdentity, type Handler, listen } from './channel.ts'
import { type BootstrapOptions, type Host, requireUnexpired, roleOf, serversOf } from './host.ts'
import { type Admission, queryPeers, type Status } from './messages.ts'
import { machineName, nextStep, runStep } from './setup.ts'
import {
  BootstrapFailedError,
  belongsToAnotherFleet,
  openState,
  type Progress,
  StateWriteError,
  stateDirectory,
  writeProgress,
} from './state.ts'
import { createServerToken, deleteServerToken, describeFleet, isMachineTokenValid, withLocalApi } from './tokens.ts'
import { createVoting, type Voting } from './vote.ts'

/** The pause between passes grows while nothing changes. */
const FIRST_PAUSE_MS = 200
const MAX_PAUSE_MS = 3_000
const PAUSE_GROWTH = 1.2

/**
 * Resolves when a machine has joined. A server keeps directing later hosts to the fleet until the URL expires. Rejects
 * with `BootstrapFailedError` if the URL cannot work, and retries most other failures.
 */
export async function runBootstrap(options: BootstrapOptions, { print, signal }: InstallContext): Promise<void> {
  await openDataDir(options.dataDir)
  const lock = await tryLock(`bootstrap/${createHash('sha256').update(resolve(options.dataDir)).digest('hex')}`)
  if (lock === undefined) throw new Error(`another "flotilla bootstrap" is using ${options.dataDir}: stop it first`)
  const directory = stateDirectory(options.dataDir, options.url)
  let last: string | undefined
  const publish = async (progress: Progress) => {
    if (progress.message === last) return
    last = progress.message
    await writeProgress(directory, progress)
    if (progress.phase !== 'failed') await print(progress.message)
  }
  try {
    const state = await openState(directory)
    const identity = await createIdentity(state.current.key, options.url)
    const report: Host['report'] = (message, phase = 'working') => publish({ phase, message })
    await reconcile({ ...options, state, identity, signal, report })
  } catch (error) {
    if (error instanceof BootstrapFailedError) await publish({ phase: 'failed', message: error.message })
    throw error
  } finally {
    await lock.release()
  }
}

async function reconcile(host: Host): Promise<void> {
  const voting = await createVoting(host)
  let close: (() => void) | undefined
  try {
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(pauseMs * PAUSE_GROWTH, MAX_PAUSE_MS)) {
      if (belongsToAnotherFleet(host.state.current, host))
        throw new BootstrapFailedError(
          `this host already belongs to a fleet: to leave it, run "flotilla uninstall" and delete ${host.dataDir} and ${host.configDir}`,
        )
      try {
        if (await isFinished(host)) return
        close ??= await listen(host.identity, host.listen ?? { port: BOOTSTRAP_PORT }, createHandler(host, voting))
        if (await advance(host, voting)) pauseMs = FIRST_PAUSE_MS
      } catch (error) {
        if (host.signal.aborted || error instanceof BootstrapFailedError || error instanceof StateWriteError)
          throw error
        await host.report(`${(error as Error).message}; will retry`)
      }
      await delay(pauseMs, undefined, { signal: host.signal })
    }
  } finally {
    close?.()
  }
}

async function isFinished(host: Host): Promise<boolean> {
  if (!host.state.current.completed.includes('agent')) return false
  const isServer = roleOf(host) !== 'machine'
  await host.report(`ready: this host is ${isServer ? 'a server and ' : ''}machine ${machineName(host)}`, 'ready')
  return !isServer || hasExpired(host.url, Date.now())
}

/** Resolves with true if the state changed. */
async function advance(host: Host, voting: Voting): Promise<boolean> {
  if (serversOf(host).length === 0) return voting.runRound()
  const step = nextStep(host)
  if (step !== undefined) return runStep(host, step)
  // A failure is retried silently, because this host is ready.
  return roleOf(host) === 'founder' && closeAdmissions(host).catch(rethrowWriteError)
}

function rethrowWriteError(error: unknown): false {
  if (error instanceof StateWriteError) throw error
  return false
}

/** Deletes the tokens of the servers that have joined, and records that they need no further admission. */
async function closeAdmissions(host: Host): Promise<boolean> {
  const { identity, state, dataDir, signal } = host
  const pending = serversOf(host).filter(({ id }) => id !== identity.id && !state.current.admitted.includes(id))
  const { answers } = await queryPeers(
    identity,
    pending.map(({ address }) => address),
    signal,
  )
  const joined = pending.filter(({ id }) => answers.some((answer) => answer.id === id && answer.fleet !== undefined))
  for (const server of joined) {
    await withLocalApi(dataDir, (api) => deleteServerToken(api, server, signal))
    await state.update({ admitted: [...state.current.admitted, server.id] })
  }
  return joined.length > 0
}

function createHandler(host: Host, voting: Voting): Handler {
  return async (request, callerId, signal): Promise<Status | Admission> => {
    requireUnexpired(host)
    if (request === 'admit') return admit(host, callerId, signal)
    const { ballot, completed } = host.state.current
    const isJoinable = completed.includes(roleOf(host) === 'founder' ? 'token' : 'server')
    const fleet = isJoinable ? await withLocalApi(host.dataDir, describeFleet).catch(() => undefined) : undefined
    return { ballot, canServe: voting.canServe, ...(fleet && { fleet }) }
  }
}

/** The only path to the CA key. It requires the TLS key of an elected host; the secret alone is not enough. */
async function admit(host: Host, callerId: string, signal: AbortSignal): Promise<Admission> {
  const { admitted, completed } = host.state.current
  const [, ...elected] = roleOf(host) === 'founder' ? serversOf(host) : []
  const caller = elected.find(({ id }) => id === callerId)
  const refuse = (why: string) => ({
    refusal: `${why}; to add a server, use "flotilla token create --server"`,
    isFinal: true,
  })
  if (caller === undefined) return refuse('it was not elected')
  if (admitted.includes(callerId)) return refuse('it has already been admitted')
  if (!completed.includes('token')) return { refusal: 'the first server is starting', isFinal: false }
  return withLocalApi(host.dataDir, async (api): Promise<Admission> => {
    if (!(await isMachineTokenValid(api, host.url, signal))) return refuse('the bootstrap token was revoked')
    return { ...describeFleet(api), token: await createServerToken(api, caller, signal) }
  }).catch((error: Error) => ({ refusal: error.message, isFinal: false }))
}
