/** Simulated machines that immediately report every pod as running, for controller tests. */
import { Pod } from '../../../crds/kubernetes/index.ts'
import { addressText, parseAddress } from '../../../crds/subnet/ipv4-range.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'

export interface SimulatedPods extends AsyncDisposable {
  /** Stops updating the pods that match. */
  hold(which: (pod: Pod) => boolean): void
  /** Sets the phase in which running pods terminate, if any. */
  end(how: (pod: Pod) => 'Succeeded' | 'Failed' | undefined): void
  /** Stops updating the pods on these machines. */
  silence(...machines: readonly string[]): void
}

const FIRST_ADDRESS = parseAddress('10.244.1.2') ?? 0
const READY = ['Initialized', 'Ready', 'ContainersReady', 'PodScheduled']

/** With `onlyBound`, a pod stays pending until it is scheduled. */
export function simulatePods(admin: ApiClient, { onlyBound = false } = {}): SimulatedPods {
  const stop = new AbortController()
  let isHeld = (_: Pod): boolean => false
  let endOf = (_: Pod): 'Succeeded' | 'Failed' | undefined => undefined
  let silent: readonly string[] = []
  let count = 0
  const poll = async (): Promise<void> => {
    const { items } = await admin.list(Pod)
    await Promise.all(items.map((pod) => play(pod).catch(ignoreChanged)))
  }
  const play = async (pod: Pod): Promise<void> => {
    const { name, namespace = '', deletionTimestamp } = pod.metadata
    if (silent.includes(pod.spec.nodeName ?? '')) return
    if (deletionTimestamp) return admin.delete(Pod, name, { namespace, graceSeconds: 0 })
    if (onlyBound && !pod.spec.nodeName) return
    const end = pod.status?.phase === 'Running' ? endOf(pod) : undefined
    if (end === undefined && (pod.status?.phase !== 'Pending' || isHeld(pod))) return
    const lastTransitionTime = new Date().toISOString()
    const status = end === undefined ? 'True' : 'False'
    const conditions = READY.map((type) => ({ type, status, lastTransitionTime }))
    const podIP = pod.status?.podIP ?? addressText(FIRST_ADDRESS + count++)
    const body = { status: { phase: end ?? 'Running', conditions, podIP, podIPs: [{ ip: podIP }] } }
    await admin.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body })
  }
  const playing = (async () => {
    while (!stop.signal.aborted) {
      await poll().catch(() => undefined)
      await new Promise((resolve) => setTimeout(resolve, 25))
    }
  })()
  return {
    hold: (which) => {
      isHeld = which
    },
    end: (how) => {
      endOf = how
    },
    silence: (...machines) => {
      silent = machines
    },
    [Symbol.asyncDispose]: async () => {
      stop.abort()
      await playing
    },
  }
}

function ignoreChanged(error: unknown): void {
  if (!isApiError(error, 404, 409)) throw error
}
