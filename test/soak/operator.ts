/** Changes the workloads through the API as an operator would, retrying while faults get in the way. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Kind } from '../../crds/kind/kind.ts'
import { Job } from '../../crds/kubernetes/index.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { JobClaim } from './evidence.ts'
import { nowS } from './records.ts'
import { JOB_COMPLETIONS, job, type Manifest, shortLivedObjects } from './workloads.ts'

const RETRY_MS = 500
const GIVE_UP_S = 180
const CHURN_MS = 12_000
const FAILING_JOB_EVERY = 3

const scopeOf = ({ scope }: Kind) => (scope === 'Namespaced' ? { namespace: 'default' } : {})

export interface Operator {
  /** The Jobs that must complete. */
  readonly submitted: readonly { readonly name: string; readonly completions: number }[]
  readonly claims: readonly JobClaim[]
  apply(manifests: readonly Manifest[]): Promise<void>
  remove(manifests: readonly Manifest[]): Promise<void>
  /** Creates and deletes Jobs and short-lived objects until `isOver`, then deletes the remaining ones. */
  churn(isOver: () => boolean): Promise<void>
}

/** Retries every failure but a rejection of the request itself. */
export async function persist<T>(attempt: () => Promise<T>, signal: AbortSignal): Promise<T> {
  for (const endS = nowS() + GIVE_UP_S; ; await delay(RETRY_MS, undefined, { signal })) {
    try {
      return await attempt()
    } catch (error) {
      if (isApiError(error, 400, 422) || nowS() > endS) throw error
    }
  }
}

export function createOperator(admin: ApiClient, signal: AbortSignal): Operator {
  const submitted: { name: string; completions: number }[] = []
  const claims: JobClaim[] = []
  const applyOne = ({ kind, name, spec }: Manifest) =>
    admin.create(kind, { metadata: { name }, spec } as never, scopeOf(kind)).catch((error: unknown) => {
      if (!isApiError(error, 409)) throw error
      // The template of a Job is immutable, and this one is from an attempt whose response was lost.
      return kind === Job ? undefined : admin.patch(kind, name, { ...scopeOf(kind), type: 'merge', body: { spec } })
    })
  const removeOne = ({ kind, name }: Pick<Manifest, 'kind' | 'name'>) =>
    admin.metadata
      .delete({ ...kind, verbs: [] }, name, { ...scopeOf(kind), propagationPolicy: 'Background' })
      .catch((error: unknown) => {
        if (!isApiError(error, 404)) throw error
      })
  const apply: Operator['apply'] = async (manifests) => {
    for (const manifest of manifests) await persist(() => applyOne(manifest), signal)
  }
  const remove = async (manifests: readonly Pick<Manifest, 'kind' | 'name'>[]) => {
    for (const manifest of manifests) await persist(() => removeOne(manifest), signal)
  }
  const collectJobs = async (andUnfinished: boolean) => {
    for (const { metadata, spec, status } of (await persist(() => admin.list(Job), signal)).items) {
      const is = (type: string) => (status?.conditions ?? []).some((one) => one.type === type && one.status === 'True')
      const isFinished = is('Complete') || is('Failed')
      const { name } = metadata
      const counts = { completions: spec.completions ?? 1, succeeded: status?.succeeded ?? 0 }
      if (isFinished) claims.push({ name, ...counts, isComplete: is('Complete'), atS: nowS() })
      if (isFinished || andUnfinished) await remove([{ kind: Job, name }])
    }
  }
  const churn: Operator['churn'] = async (isOver) => {
    for (let n = 1; !isOver(); n++) {
      const [name, isFailing] = [`job-${n}`, n % FAILING_JOB_EVERY === 0]
      await apply([job(name, isFailing), ...shortLivedObjects(`short-${n}`)])
      if (!isFailing) submitted.push({ name, completions: JOB_COMPLETIONS })
      await delay(CHURN_MS, undefined, { signal })
      await remove(shortLivedObjects(`short-${n}`))
      await collectJobs(false)
    }
    await collectJobs(true)
  }
  return { submitted, claims, apply, remove, churn }
}
