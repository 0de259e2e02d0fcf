/** The machine's ingress proxy. Until the fleet has an Ingress, this is one idle watch, and the other code is not loaded. */
import { existsSync } from 'node:fs'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { AGAIN, createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { INGRESS_READY } from '../../lib/domain/ingress/class.ts'
import { INGRESS_EXCLUDED, isExcluded } from '../../lib/domain/ingress/machines.ts'
import type { ConditionRegistry, OwnedCondition } from '../machine/conditions.ts'
import { type IngressOptions, RUN_DIRECTORY } from './state.ts'

export function ingressRunnable(options: IngressOptions): Runnable {
  const { client, driver, log } = options
  const start = async (signal: AbortSignal): Promise<void> => {
    const loop = createLoop()
    const ingresses = createInformer({ client, kind: Ingress, onChange: loop.wake, log })
    const watching = ingresses.start(signal)
    await Promise.race([ingresses.ready, watching])
    // The last Ingress may have been deleted while the agent was down.
    let hasLeftovers = driver.kind === 'system' && existsSync(RUN_DIRECTORY)
    const sync = async (): Promise<Result> => {
      if (!hasLeftovers && ingresses.list().length === 0) {
        options.onState(null)
        options.onFailedBackends([])
        return DONE
      }
      const { serveIngresses } = await import('./reconciler.ts')
      await serveIngresses(options, ingresses, signal)
      hasLeftovers = false
      return AGAIN
    }
    await loop.run({ sync, isLongRunning: true }, signal)
    await watching
  }
  return { name: 'ingress', start }
}

const EXCLUDED: OwnedCondition = {
  type: INGRESS_EXCLUDED,
  reason: 'Excluded',
  message: 'the machine runs no ingress proxy',
}

/** Returns the runnable's `onState`. The proxy outlasts a restart of the agent, so IngressReady does too. */
export function ownIngressConditions(conditions: ConditionRegistry): IngressOptions['onState'] {
  const readiness = conditions.own([INGRESS_READY], { keepsStored: true })
  let hasNoProxy = false
  conditions.own([INGRESS_EXCLUDED]).set((machine) => (hasNoProxy && isExcluded(machine) ? [EXCLUDED] : []))
  return (state) => {
    hasNoProxy = state === null
    readiness.set(state ? [{ type: INGRESS_READY, ...state }] : [])
  }
}
