/** The loop that keeps the machine's proxy up to date. It changes nothing until it has heard from the API server. */

import { setMaxListeners } from 'node:events'
import { isDeepStrictEqual } from 'node:util'
import * as kinds from '../../crds/kubernetes/network.ts'
import { zoneOf } from '../../crds/kubernetes/node-labels.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { childController } from '../../lib/async/abort.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { challengeThumbprint } from '../../lib/domain/ingress/acme.ts'
import { CLASS_NAME, type Ingress, type IngressClass } from '../../lib/domain/ingress/class.ts'
import { isExcluded } from '../../lib/domain/ingress/machines.ts'
import {
  type IngressPlan,
  isHandledByBuiltInController,
  planIngresses,
  secretsOf,
  servicesOf,
} from '../../lib/domain/ingress/plan.ts'
import { readFrontProxies } from '../../lib/domain/ingress/proxies.ts'
import { createProblemReporter } from '../../lib/domain/ingress/report.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { createWarnOnce } from '../warn-once.ts'
import { createLogReader } from './access-log.ts'
import { listBackendGroups } from './backend-targets.ts'
import { createFirewallMonitor } from './firewall/monitor.ts'
import { requireNoLoadBalancer } from './load-balancers.ts'
import { type PlanInput, type ProxyPlan, planProxy } from './plan.ts'
import { createPortGuard } from './ports.ts'
import { createProxy, type IngressProxy } from './proxy.ts'
import { createReachabilityMonitor } from './reachability.ts'
import { type WatchedSources, watchSources } from './sources.ts'
import { type IngressOptions, type ProxyState, ProxyUnavailable } from './state.ts'

/** No event signals a newly installed HAProxy or a stopped one. */
const RESYNC_MS = 5_000
const RETRY = { firstMs: 250, maxMs: RESYNC_MS }
const COALESCE_MS = 10
/** How long a restarted agent leaves the running proxy alone while it waits for Secrets. */
const SECRETS_WAIT_MS = 60_000

/** Runs until `signal` aborts or no Ingress is left. */
export async function serveIngresses(
  options: IngressOptions,
  ingresses: Informer<Ingress>,
  signal: AbortSignal,
): Promise<void> {
  const { client, machineName, driver, network, traffic, log } = options
  const stopping = childController(signal)
  setMaxListeners(0, stopping.signal)
  const loop = createLoop()
  let plan: IngressPlan | undefined
  const replan = (): void => {
    plan = undefined
    loop.wake()
  }
  const classes = createInformer({ client, kind: kinds.IngressClass, onChange: replan, log })
  const unsubscribe = ingresses.subscribe(replan)
  const fieldSelector = fieldEquals('metadata.name', machineName)
  const machines = createInformer({ client, kind: Machine, fieldSelector, onChange: loop.wake, log })
  const watching = Promise.all([classes.start(stopping.signal), machines.start(stopping.signal)])
  await Promise.race([Promise.all([classes.ready, machines.ready]), watching])
  const hasSystemd = driver.kind === 'system'
  const proxy = createProxy(hasSystemd, network.services)
  const routes = createRouteSync(options, proxy, loop.wake, stopping.signal)
  const warnOnce = createWarnOnce(log)
  const accessLog = createLogReader((requests) =>
    traffic.record(requests).catch((error: unknown) => warnOnce('failed to write an access log', error)),
  )
  const checkFirewall = createFirewallMonitor(network, loop.wake, warnOnce)
  let state: ProxyState | null | undefined
  const publish = (next: ProxyState | null): void => {
    if (!isDeepStrictEqual(next, state)) options.onState(next)
    state = next
  }
  const applyRoutes = async (current: IngressPlan, machine: Readonly<Machine>): Promise<number | undefined> => {
    // The first reload would discard the requests that the proxy has buffered while the agent was down.
    if (!proxy.isRunning) await accessLog.sync()
    return routes.apply(current, classes.get(CLASS_NAME), machine).finally(accessLog.sync)
  }
  let isLastSync = false
  const sync = async (): Promise<Result> => {
    if (plan === undefined) {
      plan = planIngresses(ingresses.list(), classes.list())
      const served = [...plan.verdicts.values()].filter(isHandledByBuiltInController)
      traffic.history?.track(served.map(({ ingress }) => ingress))
      traffic
        .retain([...plan.verdicts.values()])
        .catch((error: unknown) => warnOnce('failed to delete an access log', error))
    }
    isLastSync = plan.verdicts.size === 0
    if (isLastSync) loop.wake() // ends the run promptly, even if this sync fails
    const machine = machines.get(machineName)
    const handled = [...plan.verdicts.values()].filter(isHandledByBuiltInController)
    if (handled.length === 0 || (machine && isExcluded(machine))) {
      if (hasSystemd || proxy.isInstalled) await proxy.remove()
      routes.release()
      publish(null)
      return DONE
    }
    if (machine === undefined) return DONE // its labels are unknown until it has registered
    if (!hasSystemd && !network.localRange())
      throw new ProxyUnavailable('NoNetwork', 'the agent needs to run as root, with systemd or a pod network')
    const requeueAfterMs = await applyRoutes(plan, machine)
    const hasTls = handled.some(({ tls }) => tls.length > 0)
    const serving = checkFirewall(machine, hasTls)
    if (proxy.isRunning && serving) publish(serving)
    return { requeueAfterMs }
  }
  const onError = (error: unknown): void => {
    warnOnce('failed to update the ingress proxy', error)
    publish(failureState(error, proxy.isRunning))
  }
  const retry = { delayMs: RETRY, onError }
  await loop.run({ sync, resyncMs: RESYNC_MS, retry, coalesceMs: COALESCE_MS, until: () => isLastSync }, signal)
  unsubscribe()
  accessLog.close()
  stopping.abort()
  if (proxy.isInstalled && (options.isTemporary || !hasSystemd))
    await proxy.remove().catch((error: unknown) => warnOnce('failed to stop the ingress proxy', error))
  await Promise.all([watching, routes.ended()])
}

function failureState(error: unknown, isRunning: boolean): ProxyState {
  const { message } = error as Error
  if (isRunning) return { status: 'True', reason: 'Outdated', message: `serving earlier routes: ${message}` }
  return { status: 'False', reason: error instanceof ProxyUnavailable ? error.reason : 'ProxyFailed', message }
}

/** Starts its watches on first use, because the Ingresses may all belong to another controller. */
function createRouteSync(
  { client, machineName, dataDir, events, network, backends, onFailedBackends, log }: IngressOptions,
  proxy: IngressProxy,
  onChange: () => void,
  signal: AbortSignal,
) {
  const report = createProblemReporter(events)
  const unsubscribe = network.subscribe?.(onChange)
  signal.addEventListener('abort', () => unsubscribe?.(), { once: true })
  const reachability = createReachabilityMonitor(onChange, log, signal)
  const monitoring = backends.run(onFailedBackends, signal)
  let sources: WatchedSources | undefined
  let patientUntilMs: number | undefined
  const apply = async (
    ingresses: IngressPlan,
    builtIn: IngressClass | undefined,
    machine: Readonly<Machine>,
  ): Promise<number | undefined> => {
    sources ??= watchSources({ client, onChange, log }, signal)
    const { secret, allServices } = sources
    const secrets = secretsOf(ingresses)
    sources.follow(servicesOf(ingresses), secrets)
    await sources.ready
    signal.throwIfAborted()
    const nowMs = systemClock.monotonicMs()
    patientUntilMs ??= nowMs + SECRETS_WAIT_MS
    if (nowMs < patientUntilMs && [...secrets].some((key) => !secret(key).isSynced)) return undefined
    patientUntilMs = 0
    const input: PlanInput = {
      ingresses,
      sources,
      machineName,
      zone: zoneOf(machine),
      serviceNetwork: network.services(),
      tunnelHosts: network.tunnelHosts?.(),
      thumbprint: challengeThumbprint(builtIn),
      frontProxies: readFrontProxies(builtIn),
      rejected: proxy.rejected,
      unreachable: reachability.unreachable,
    }
    const plan = planProxy(input)
    backends.follow(listBackendGroups(input), machine.status?.failedBackends)
    reachability.follow(plan.endpoints)
    report([...ingresses.verdicts].map(([key, { ingress }]) => [ingress, plan.problems.get(key) ?? []]))
    const ports = createPortGuard(dataDir, machine)
    const requireUnreserved = async (): Promise<void> => {
      requireNoLoadBalancer(allServices(), ingresses, machine)
      await ports.requireUnreserved()
    }
    const delayMs = await proxy.apply(plan, { ...ports, requireUnreserved }, signal)
    if (delayMs === undefined) backends.setLoaded(listGenerations(ingresses, plan))
    return delayMs
  }
  const release = (): void => {
    sources?.follow(new Set(), new Set())
    reachability.follow(undefined)
    backends.follow([])
    backends.setLoaded(new Map())
  }
  return { apply, release, ended: () => Promise.all([sources?.ended, monitoring]) }
}

/** By UID. Omits the Ingresses that HAProxy does not serve as written. */
function listGenerations({ verdicts }: IngressPlan, { problems }: ProxyPlan): Map<string, number> {
  const generations = new Map<string, number>()
  for (const [key, { ingress, routes }] of verdicts) {
    const isRejected = problems.get(key)?.some(({ reason }) => reason === 'RulesRejected')
    if (routes.length > 0 && !isRejected) generations.set(ingress.metadata.uid ?? '', ingress.metadata.generation ?? 0)
  }
  return generations
}
