/** The machine's ingress proxy. Until the fleet has an Ingress, this is one idle watch, and the other code is not loaded. */
import { existsSync } from 'node:fs'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { createInformer } from '../../lib/client/informer.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { createWaker } from '../waker.ts'
import { type IngressOptions, RUN_DIRECTORY } from './state.ts'

const IDLE_MS = 3_600_000

export function ingressRunnable(options: IngressOptions): Runnable {
  const { client, driver, log } = options
  const start = async (signal: AbortSignal): Promise<void> => {
    const waker = createWaker()
    const ingresses = createInformer({ client, kind: Ingress, onChange: waker.wake, log })
    const watching = ingresses.start(signal)
    await Promise.race([ingresses.ready, watching])
    // The last Ingress may have been deleted while the agent was down.
    let hasLeftovers = driver.kind === 'system' && existsSync(RUN_DIRECTORY)
    while (!signal.aborted) {
      if (hasLeftovers || ingresses.list().length > 0) {
        const { serveIngresses } = await import('./reconciler.ts')
        await serveIngresses(options, ingresses, signal)
        hasLeftovers = false
      } else {
        options.onState(null)
        await waker.wait(IDLE_MS, signal)
      }
    }
    await watching
  }
  return { name: 'ingress', start }
}
