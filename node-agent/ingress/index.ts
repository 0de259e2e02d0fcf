/** The machine's ingress proxy. Until the fleet has an Ingress, this is one idle watch, and the other code is not loaded. */
import { existsSync } from 'node:fs'
import type { Logger } from 'pino'
import { Ingress } from '../../crds/kubernetes/network.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { createWaker } from '../waker.ts'
import { type ProxyState, RUN_DIRECTORY } from './state.ts'

export interface IngressOptions {
  readonly client: ApiReader
  readonly driver: { readonly kind: string }
  readonly network: { own(): unknown }
  /** Stops the proxy when the agent stops. */
  readonly isTemporary?: boolean
  readonly events: Pick<EventRecorder, 'record'>
  /** Null if there is nothing to serve. */
  readonly onState: (state: ProxyState | null) => void
  readonly log: Logger
}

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
