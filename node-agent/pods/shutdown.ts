/**
 * Stops the pods when the machine shuts down. Pods outlive the agent, and with `live-restore` Docker too, so nothing else
 * stops them: systemd would wait 90 s for processes that ignore SIGTERM, as every sandbox does.
 */

import type { Logger } from 'pino'
import { LABEL } from '../../crds/keys/containers.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { restartsLikeDocker } from '../../lib/domain/workloads/restart-policy.ts'
import { run } from '../../lib/os/command.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { uidOf } from '../bound-objects.ts'
import { AGENT_UNIT, ensureShutdownUnit, isAgentService, ORDER_UNIT, SYSTEMCTL_MS } from '../shutdown-units.ts'
import { createHooks } from './hooks.ts'
import { hasStarted, type ObservedPod, observedPods } from './observed-pod.ts'
import { hasFinished, MIN_GRACE_SECONDS, stopOrder } from './plan.ts'
import { type StepDependencies, stepTargetOf, stopContainer } from './steps.ts'

/** Both fit into the 90 s that systemd gives the agent to stop. */
const MAX_GRACE_SECONDS = 30
const SHUTDOWN_MS = 55_000

const ORDER_PROPERTIES = [
  'Description=Keeps Docker, DNS and the API running until Flotilla has stopped its pods',
  'After=docker.service docker.socket containerd.service',
  // A preStop hook may need them, for example to hand a database over.
  'After=flotilla-names.service flotilla-server.service flotilla-controllers.service',
  `Before=${AGENT_UNIT}`,
]

let isOrdered = false

/**
 * Makes systemd stop the agent before Docker, through a transient unit that is ordered between them. `After=docker.service`
 * in the agent's own unit would also make every boot of the agent, and so its units, wait for Docker. Never rejects.
 */
export async function orderShutdown(log: Logger, signal: AbortSignal): Promise<void> {
  if (isOrdered || !isAgentService()) return
  isOrdered = await ensureShutdownUnit({ name: ORDER_UNIT, properties: ORDER_PROPERTIES }, log, signal)
}

/** Called when the agent stops; does nothing unless the machine is shutting down. Never rejects. */
export async function stopPodsAtShutdown(pods: readonly Readonly<Pod>[], tools: StepDependencies): Promise<void> {
  if (!isAgentService()) return
  const { engine, records, log } = tools
  try {
    const { stdout } = await run('systemctl', ['is-system-running'], { timeoutMs: SYSTEMCTL_MS })
    if (stdout.trim() !== 'stopping') return
    log.info('the machine is shutting down: stopping its pods')
    await withDeadline(undefined, SHUTDOWN_MS, async (signal) => {
      const own = { ...tools, signal, hooks: createHooks({ engine, onStarted: () => undefined, signal }) }
      const byUid = new Map(pods.map((pod) => [uidOf(pod), pod]))
      const observed = [...observedPods(await engine.containers()).values()]
      const results = await Promise.allSettled(observed.map((one) => stopPod(byUid.get(one.uid), one, own)))
      await records.observe(engine, pods)
      for (const result of results) if (result.status === 'rejected') throw result.reason
    })
  } catch (error) {
    log.warn({ err: error }, 'not all pods were stopped before the shutdown')
  }
}

/** Any other pod has already finished, or runs again after the boot. */
function isTerminatedByShutdown(pod: Readonly<Pod>, observed: ObservedPod): boolean {
  const hasBegun = [...observed.containers.values()].flat().some(hasStarted)
  return pod.spec.restartPolicy === 'Never' && hasBegun && !hasFinished({ pod, observed })
}

async function stopPod(pod: Readonly<Pod> | undefined, observed: ObservedPod, tools: StepDependencies): Promise<void> {
  // The API server may have stopped already, so the cause is recorded on disk.
  if (pod && restartsLikeDocker(pod)) await tools.records.markInterrupted(observed.uid, new Date())
  if (pod && isTerminatedByShutdown(pod, observed)) await tools.records.markShutdownVictim(observed.uid)
  const grace = Math.min(pod?.spec.terminationGracePeriodSeconds ?? MAX_GRACE_SECONDS, MAX_GRACE_SECONDS)
  const endMs = performance.now() + grace * 1_000
  for (const group of stopOrder(pod, observed)) {
    const left = Math.max(Math.min(grace, MIN_GRACE_SECONDS), Math.round((endMs - performance.now()) / 1_000))
    const stops = group.map(({ id, labels: { [LABEL.container]: name = '' } }) => {
      const step = {
        id,
        name,
        graceSeconds: name ? left : 0,
        message: 'Stopping container: the machine is shutting down',
      }
      return stopContainer({ do: 'stop', ...step }, stepTargetOf(pod, observed), tools, false)
    })
    await Promise.all(stops)
  }
}
