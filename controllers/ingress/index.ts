/**
 * The ingress controller creates the built-in IngressClass, and reports on its Ingresses: the proxies' addresses in
 * `status.loadBalancer`, and problems as Events. The agents route the requests.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { HOST_CLAIMS, INGRESS_CONTROLLER } from '../../crds/keys/ingress.ts'
import type { Service } from '../../crds/kubernetes/index.ts'
import * as kinds from '../../crds/kubernetes/network.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { distinctChanges, type Informer } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { claimedHostsOf, readClaims, writeClaims } from '../../lib/domain/ingress/claims.ts'
import { CLASS_NAME, type Ingress, type IngressClass, isOfOtherController } from '../../lib/domain/ingress/class.ts'
import {
  type IngressVerdict,
  isHandledByBuiltInController,
  planIngresses,
  servicesOf,
} from '../../lib/domain/ingress/plan.ts'
import { createProblemReporter, REPEAT_MS } from '../../lib/domain/ingress/report.ts'
import { canForward } from '../load-balancer/plan.ts'
import { AS_DEFAULT, defaultChange, findIngressProblems, type Proxies, summarizeProxies } from './plan.ts'

export interface IngressOptions {
  readonly client: Pick<ApiWriter, 'create' | 'patch'>
  readonly ingresses: Pick<Informer<Ingress>, 'list' | 'subscribe'>
  readonly ingressClasses: Pick<Informer<IngressClass>, 'get' | 'list' | 'subscribe'>
  readonly services: Pick<Informer<Service>, 'get' | 'subscribe'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
}

const AT_ONCE = 16

export function createIngress(options: IngressOptions): Runnable {
  const { ingresses, ingressClasses, services, machines, log } = options
  const ofClass = createController({ name: 'ingress-class', reconcile: reconcileClass(options), log })
  let proxies = summarizeProxies([])
  let backends = new Set<string>()
  const report = createProblemReporter(options.events)
  const writeStatus = createStatusWriter(options)
  const reconcile: Reconcile = async (_, { signal }) => {
    const plan = planIngresses(ingresses.list(), ingressClasses.list())
    const { verdicts } = plan
    const own = [...verdicts.values()].filter(isHandledByBuiltInController)
    proxies = summarizeProxies(machines.list())
    backends = servicesOf(plan)
    report(own.map((verdict) => [verdict.ingress, findIngressProblems(verdict, proxies, services.get)]))
    await writeStatus([...verdicts.values()], proxies, signal)
    return own.length === 0 ? DONE : { requeueAfterMs: REPEAT_MS }
  }
  const ofIngresses = createController({ name: 'ingress', reconcile, log })
  const sources = [
    ingresses,
    ingressClasses,
    { subscribe: services.subscribe, isRelevant: (key: string) => backends.has(key) },
    {
      subscribe: distinctChanges(machines, (machine) => [summarizeProxies([machine]), canForward(machine)]).subscribe,
      isRelevant: () => backends.size > 0 && !isDeepStrictEqual(summarizeProxies(machines.list()), proxies),
    },
  ]
  return group('ingress', [
    ofClass,
    ofIngresses,
    createTrigger('ingress-class trigger', [ingressClasses], () => ofClass.enqueue(CLASS_NAME)),
    createTrigger('ingress trigger', sources, () => ofIngresses.enqueue('all Ingresses')),
  ])
}

function reconcileClass({ client, ingressClasses }: IngressOptions): Reconcile {
  return async ({ name }, { signal }) => {
    const own = ingressClasses.get(name)
    const hasOthers = ingressClasses.list().some((each) => each !== own && isOfOtherController(each))
    if (own === undefined) {
      const metadata = { name, ...(!hasOthers && { annotations: AS_DEFAULT }) }
      await client.create(kinds.IngressClass, { metadata, spec: { controller: INGRESS_CONTROLLER } }, { signal })
      return DONE
    }
    const annotations = defaultChange(own, hasOthers)
    const body = { metadata: { resourceVersion: own.metadata.resourceVersion, annotations } }
    if (annotations) await client.patch(kinds.IngressClass, name, { type: 'merge', body, signal })
    return DONE
  }
}

/** Writes to an Ingress that is not ours only once: to withdraw our addresses when it stops being ours. */
function createStatusWriter({ client }: IngressOptions) {
  /** By UID. */
  const published = new Map<string | undefined, unknown>()
  const patch = ({ metadata }: Ingress, change: { metadata?: object; status?: object }, signal: AbortSignal) => {
    const { name, namespace = '', resourceVersion } = metadata
    const body = { ...change, metadata: { ...change.metadata, resourceVersion } }
    const call = { namespace, type: 'merge', body, signal, ...(change.status && { subresource: 'status' }) } as const
    return writeUnlessChanged(async () => void (await client.patch(kinds.Ingress, name, call)))
  }
  return async (verdicts: readonly IngressVerdict[], { addresses }: Proxies, signal: AbortSignal): Promise<void> => {
    const uids = new Set(verdicts.map(({ ingress }) => ingress.metadata.uid))
    for (const uid of published.keys()) if (!uids.has(uid)) published.delete(uid)
    await forEachConcurrently(verdicts, AT_ONCE, async (verdict) => {
      const { ingress, state, routes } = verdict
      const { uid } = ingress.metadata
      const current = ingress.status?.loadBalancer?.ingress ?? []
      // A blocked Ingress answers 503 there, and its DNS records and certificates depend on the addresses.
      const wanted = state === 'Served' || routes.length > 0 ? addresses.map((ip) => ({ ip })) : []
      if (isHandledByBuiltInController(verdict)) published.set(uid, wanted)
      else if (!isDeepStrictEqual(published.get(uid), current)) return void published.delete(uid)
      const change = (isHandledByBuiltInController(verdict) && claimsChange(ingress)) || statusChange(current, wanted)
      if (change) await patch(ingress, change, signal)
    })
  }
}

/** The API server records claims on writes, but an Ingress also becomes ours when a class changes. */
function claimsChange(ingress: Ingress) {
  const claims = readClaims(ingress)
  if (claimedHostsOf(ingress).every((host) => claims.has(host))) return undefined
  return { metadata: { annotations: { [HOST_CLAIMS]: writeClaims(ingress, ingress, new Date()) } } }
}

function statusChange(current: readonly object[], wanted: readonly object[]) {
  if (isDeepStrictEqual(current, wanted)) return undefined
  return { status: { loadBalancer: { ingress: wanted.length > 0 ? wanted : null } } }
}
