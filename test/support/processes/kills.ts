/** Sends SIGKILL to a command, or to the leading controllers, in the middle of an operation on the built program. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { CONTROLLERS_LEASE, EVENT_NAMESPACE } from '../../../crds/group.ts'
import type { Kind, ObjectOf } from '../../../crds/kind/kind.ts'
import { Lease } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createInformer, type Informer } from '../../../lib/client/informer.ts'
import { findProcessesMatching } from '../lab/traces.ts'
import { log } from '../log.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'
import { freeze } from './freeze.ts'
import type { RunningProcess } from './process.ts'
import { type Product, startFlotilla } from './product.ts'

export interface KillableControllers extends AsyncDisposable {
  /** Sends SIGKILL to the leader, and waits until a process with another identity leads. */
  killLeader(): Promise<void>
  /**
   * Kills the leader whenever a watch of `kind` shows a step for the first time. `describeStep` names an object's step,
   * or returns undefined to ignore the object. The steps that the objects are in at the start cause no kill.
   */
  killAtEachStep<K extends Kind>(kind: K, describeStep: DescribeStep<K>): Promise<StepKills>
}

type DescribeStep<K extends Kind> = (object: Readonly<ObjectOf<K>>) => string | undefined

/** Disposal ends the kills, and waits for a leader. */
export interface StepKills extends AsyncDisposable {
  /** The steps at which a leader was killed. It omits those that began between two leaders. */
  readonly steps: readonly string[]
}

const TIMEOUT_MS = 30_000

/** Runs a command until `hasStarted` returns a truthy value, and kills it. Rejects if the command exits before that. */
export async function killCommandWhen(
  args: readonly string[],
  { kubeconfig }: Pick<Product, 'kubeconfig'>,
  hasStarted: () => unknown,
): Promise<void> {
  await using command = await startFlotilla(args, kubeconfig)
  const name = `flotilla ${args.join(' ')}`
  let hasExited = false
  void command.exited.then(() => {
    hasExited = true
  })
  await until(() => hasExited || hasStarted(), { what: `${name} starts its operation`, timeoutMs: TIMEOUT_MS })
  const { code, signal } = await command.crash()
  if (signal !== 'SIGKILL') throw new Error(`${name} exited with ${code} before the kill:\n${command.lines.join('\n')}`)
}

/** The PID of the controllers of `up --controllers separate`, or undefined while they are not running. */
export function findControllersPid({ dataDir }: Pick<Product, 'dataDir'>): number | undefined {
  const [found] = findProcessesMatching([`controllers --kubeconfig ${dataDir}/controllers/kubeconfig`])
  return found === undefined ? undefined : Number(found.split(' ')[1])
}

/**
 * Runs the controllers of `flotilla server` or `flotilla up --controllers separate`, with their own credentials.
 * `flags` are passed to `flotilla controllers`. Those of `up` are suspended until disposal, because `up` would restart
 * them under the same identity and with a growing backoff.
 */
export async function startKillableControllers(
  product: Product,
  flags: readonly string[] = [],
): Promise<KillableControllers> {
  const { admin, dataDir } = product
  const serverKubeconfig = join(dataDir, 'controllers.kubeconfig')
  const isServer = existsSync(serverKubeconfig)
  const kubeconfig = isServer ? serverKubeconfig : join(dataDir, 'controllers', 'kubeconfig')
  const suspendedPid = isServer ? undefined : await suspendControllers(product)
  const args = ['controllers', '--data-dir', tempDir(), '--kubeconfig', kubeconfig, ...flags]
  const leases = await startInformer(admin, Lease)

  async function startCandidate(): Promise<RunningProcess> {
    await releaseLeaderLease(admin)
    return startFlotilla(args, kubeconfig)
  }
  let candidate: RunningProcess | undefined = await startCandidate()
  let replacing = Promise.resolve()

  function isLeading(): boolean {
    const holder = leases.get(`${EVENT_NAMESPACE}/${CONTROLLERS_LEASE}`)?.spec?.holderIdentity ?? ''
    return candidate !== undefined && holder.endsWith(`-${candidate.pid}`)
  }
  /** Sends the signal synchronously, so that the leader has little time for a further step. */
  function killIfLeading(): boolean {
    if (!candidate || !isLeading()) return false
    replacing = candidate.crash().then(async () => {
      candidate = await startCandidate()
    })
    candidate = undefined
    return true
  }
  async function waitForLeader(): Promise<void> {
    await until(isLeading, { what: 'the controllers lead', timeoutMs: TIMEOUT_MS })
  }

  await waitForLeader()
  return {
    async killLeader() {
      await until(killIfLeading, { what: 'a leader to kill', timeoutMs: TIMEOUT_MS })
      await waitForLeader()
    },
    async killAtEachStep(kind, describeStep) {
      const objects = await startInformer(admin, kind)
      const seen = new Set(objects.list().map((object) => describeStep(object)))
      const steps: string[] = []
      objects.subscribe((key) => {
        const object = objects.get(key)
        const step = object && describeStep(object)
        if (step === undefined || seen.has(step)) return
        seen.add(step)
        if (killIfLeading()) steps.push(step)
      })
      return { steps, [Symbol.asyncDispose]: () => objects.stop().then(waitForLeader) }
    },
    async [Symbol.asyncDispose]() {
      await replacing
      await candidate?.stop()
      await leases.stop()
      if (suspendedPid !== undefined) process.kill(suspendedPid, 'SIGCONT')
    },
  }
}

async function suspendControllers(product: Product): Promise<number> {
  const pid = await until(() => findControllersPid(product), { what: 'the process of up --controllers separate' })
  await freeze(pid)
  return pid
}

/** Spares the successor the wait for the lease to expire, which `controllers/leaders.test.ts` covers. */
async function releaseLeaderLease(admin: ApiClient): Promise<void> {
  const body = { spec: { holderIdentity: '' } }
  await admin
    .patch(Lease, CONTROLLERS_LEASE, { namespace: EVENT_NAMESPACE, type: 'merge', body })
    .catch(ignoreApiError(404))
}

async function startInformer<K extends Kind>(
  client: ApiClient,
  kind: K,
): Promise<Informer<ObjectOf<K>> & { stop(): Promise<void> }> {
  const informer = createInformer({ client, kind, log })
  const stopping = new AbortController()
  const running = informer.start(stopping.signal)
  await informer.ready
  return {
    ...informer,
    stop() {
      stopping.abort()
      return running
    },
  }
}
