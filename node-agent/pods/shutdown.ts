/**
 * Stops the pods when the machine shuts down. Pods outlive the agent, and with `live-restore` Docker too, so nothing else
 * stops them: systemd would wait 90 s for processes that ignore SIGTERM, as every sandbox does.
 */

import type { Logger } from 'pino'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { restartsLikeDocker } from '../../lib/workloads/restart-policy.ts'
import { uidOf } from '../bound-objects.ts'
import { LABEL } from './engine.ts'
import { createHooks } from './hooks.ts'
import { hasStarted, type ObservedPod, observedPods } from './observed-pod.ts'
import { hasFinished, MIN_GRACE_SECONDS, stopOrder } from './plan.ts'
import { type StepDependencies, stepTargetOf, stopContainer } from './steps.ts'

const AGENT_UNIT = 'flotilla-agent.service'
export const ORDER_UNIT = 'flotilla-pods-order.service'
/** Both fit into the 90 s that systemd gives the agent to stop. */
const MAX_GRACE_SECONDS = 30
const SHUTDOWN_MS = 55_000
const SYSTEMCTL_MS = 10_000

/** An agent that was started any other way leaves the host's systemd alone. */
function isAgentService(): boolean {
  return readTextOrEmpty('/proc/self/cgroup').includes(`/system.slice/${AGENT_UNIT}\n`)
}

/** The unit lasts until the machine shuts down. */
let isOrdered = false

/**
 * Makes systemd stop the agent before Docker, through a transient unit that is ordered between them. `After=docker.service`
 * in the agent's own unit would also make every boot of the agent, and so its units, wait for Docker. Never rejects.
 */
export async function orderShutdown(log: Logger, signal: AbortSignal): Promise<void> {
  if (isOrdered || !isAgentService()) return
  const options = { timeoutMs: scaledTimeout(SYSTEMCTL_MS), signal }
  const properties = ['After=docker.service docker.socket containerd.service', `Before=${AGENT_UNIT}`]
  const unit = [`--unit=${ORDER_UNIT}`, '--description=Keeps Docker running until Flotilla has stopped its pods']
  try {
    isOrdered = (await run('systemctl', ['is-active', ORDER_UNIT], options)).code === 0
    if (isOrdered) return
    const flags = ['--no-block', '--collect', '--remain-after-exit', ...properties.map((one) => `--property=${one}`)]
    await runOrThrow('systemd-run', [...unit, ...flags, 'true'], options)
  } catch (error) {
    if (!signal.aborted) log.warn({ err: error }, `${ORDER_UNIT} not started: a shutdown may wait 90 s for pods`)
  }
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
