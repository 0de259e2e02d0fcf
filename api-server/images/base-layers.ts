/** Finds the layers that a namespace may omit from an upload, and the machines that have them. */
import { hasAgentFeature, IMAGE_LAYERS } from '../../crds/machine/agent-features.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { keyedLimiter } from '../../lib/async/limiter.ts'
import { IMAGE_LOAD_PATH } from '../../lib/domain/agent-api/images.ts'
import {
  LAYER_OFFER,
  type LayerOffer,
  type LayerReport,
  type MachineLayerOffer,
  MISSING_LAYERS,
  offerLayers,
} from '../../lib/domain/images/layer-offer.ts'
import type { LoadRequest, MachineProblem } from '../../lib/domain/server-api/namespace-images.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { Registry } from '../registry/registry.ts'
import { listReusableImages } from './offer.ts'
import { type OpenAgentSocket, rankMachines } from './receivers.ts'
import { listMachines } from './records.ts'

interface Scope {
  readonly registry: Registry
  readonly openSocket: OpenAgentSocket
  readonly namespace: string
}

/** The machines are ranked, best first. */
export interface UploadPlan {
  /** The machines that have all omitted layers. */
  readonly candidates: readonly string[]
  /** The machines that can copy the images afterwards, if too few have received them. */
  readonly copiers: readonly string[]
  /** The machines that have not reported their layers, and so can do neither. */
  readonly silent: readonly MachineProblem[]
  /** By the chain ID of an omitted layer: its size together with the layers below it. */
  readonly baseSizes: ReadonlyMap<string, number>
}

type MachineReport = LayerReport & { readonly machine: string }

const REPORT_TIMEOUT_MS = 10_000
/** By then, a machine that hangs is no longer Ready. */
const SKIP_AFTER_TIMEOUT_MS = 60_000
const CONCURRENT_REPORTS = 32
const NO_REPORT = 'its agent is unreachable or too old to report its layers, and copies the image when it needs it'

/** `NAMESPACE/MACHINE`, so that an upload does not wait again for a machine that has delayed its offer. */
const timedOut = new Set<string>()

/** Each offer causes a request to every machine. */
const limitOffers = keyedLimiter(2, {
  maxWaiting: 32,
  overflowError: () => new Error('too many uploads of this namespace are waiting; try again later'),
})

/** Reports the layers of the machine that has the most, because one machine must be able to load the whole upload. */
export async function answerLayerOffer(scope: Scope, offer: LayerOffer, signal: AbortSignal): Promise<LayerReport> {
  const reports = await limitOffers(scope.namespace, () => collectReports(scope, offer, signal))
  const [best] = reports.toSorted((a, b) => b.present.length - a.present.length)
  return { present: best?.present ?? [] }
}

/** Does not rely on an earlier offer. A layer that the namespace may not use fails like one that no machine has. */
export async function planUpload(scope: Scope, request: LoadRequest, signal: AbortSignal): Promise<UploadPlan> {
  const { architecture, omitted = [] } = request
  const ranked = rankMachines(listMachines(scope.registry), architecture)
  if (omitted.length === 0) return { candidates: ranked, copiers: [], silent: [], baseSizes: new Map() }
  const reports = await collectReports(scope, { architecture, chainIds: omitted, withSizes: true }, signal)
  const holders = reports.filter(({ sizes = {} }) => omitted.every((chainId) => Object.hasOwn(sizes, chainId)))
  if (holders.length === 0) throw new Error(MISSING_LAYERS)
  const findSize = (chainId: string): number => Math.max(...holders.map(({ sizes }) => sizes?.[chainId] ?? 0))
  const silent = ranked.filter((name) => !reports.some(({ machine }) => machine === name))
  return {
    candidates: holders.map(({ machine }) => machine),
    copiers: [...new Set([...holders, ...reports])].map(({ machine }) => machine),
    silent: silent.map((machine) => ({ machine, reason: NO_REPORT })),
    baseSizes: new Map(omitted.map((chainId) => [chainId, findSize(chainId)])),
  }
}

/** In the order of `rankMachines`, without the machines that do not respond. */
async function collectReports(scope: Scope, offer: MachineLayerOffer, signal: AbortSignal): Promise<MachineReport[]> {
  const { registry, openSocket, namespace } = scope
  await registry.cacheSync.ensure()
  const permittedIds = listReusableImages(registry, namespace).map(({ spec }) => spec.id)
  const machines = listMachines(registry)
  const capable = machines
    .filter((machine) => hasAgentFeature(machine, IMAGE_LAYERS))
    .map(({ metadata }) => metadata.name)
  const ranked = rankMachines(machines, offer.architecture).filter((machine) => capable.includes(machine))
  const reports = new Map<string, MachineReport>()
  await forEachConcurrently(ranked, CONCURRENT_REPORTS, async (machine) => {
    const key = `${namespace}/${machine}`
    if (timedOut.has(key)) return
    const query = async (deadline: AbortSignal): Promise<LayerReport> => {
      const socket = await openSocket(machine, `${IMAGE_LOAD_PATH}?${LAYER_OFFER}=true`, deadline)
      return offerLayers(socket, { ...offer, permittedIds }, deadline)
    }
    try {
      reports.set(machine, { ...(await withDeadline(signal, scaledTimeout(REPORT_TIMEOUT_MS), query)), machine })
    } catch (error) {
      if (!(error instanceof DeadlineError)) return
      timedOut.add(key)
      setTimeout(() => timedOut.delete(key), SKIP_AFTER_TIMEOUT_MS).unref()
    }
  })
  signal.throwIfAborted()
  return ranked.flatMap((machine) => reports.get(machine) ?? [])
}
