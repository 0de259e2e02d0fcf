/**
 * An example controller. For each Machine with the label example.com/ping=true, it keeps a Unit on another machine that
 * logs the round-trip time to it. See docs/guides/controller.md.
 */
import { isIP } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import * as k8s from '@kubernetes/client-node'

const API = { group: 'flotilla.dev', version: 'v1' }
const API_VERSION = `${API.group}/${API.version}`
const UNITS = { ...API, plural: 'units' }
const MACHINE_SELECTOR = 'example.com/ping=true'
/** Marks the Units that this controller owns. It never sees any others. */
const OWNER_LABEL = { key: 'app.kubernetes.io/managed-by', value: 'ping-controller' }
const REQUEST_TIMEOUT_MS = 10_000
const RETRY_MS = 1_000
/** Batches changes, and gives the caches time to receive the controller's own writes. */
const SETTLE_MS = 100

/** The fields of a Machine that this controller uses. */
export interface Machine {
  metadata: { name: string; uid?: string }
  status?: { addresses?: { type: 'InternalIP' | 'ExternalIP' | 'Hostname'; address: string }[] }
}

/** The fields of a Unit that this controller uses. */
export interface Unit {
  apiVersion: string
  kind: string
  metadata: {
    name: string
    resourceVersion?: string
    labels?: Record<string, string>
    ownerReferences?: { apiVersion: string; kind: string; name: string; uid: string }[]
  }
  spec: {
    content: string
    desiredState: 'inactive' | 'loaded' | 'launched'
    failover: 'reschedule' | 'exclusive' | 'none'
    machineName?: string
    placement?: {
      machineSelector?: {
        matchExpressions?: {
          key: string
          operator: 'In' | 'NotIn' | 'Exists' | 'DoesNotExist' | 'Gt' | 'Lt'
          values?: string[]
        }[]
      }
    }
  }
}

/** Returns the Units that a Machine should have. */
function planUnits({ metadata: { name, uid }, status }: Machine): Unit[] {
  const address = status?.addresses?.find(({ type }) => type === 'InternalIP')?.address
  // A machine writes its own status, so unchecked text would let it run commands on another machine.
  if (uid === undefined || address === undefined || isIP(address) === 0) return []
  const metadata: Unit['metadata'] = {
    name: `ping-${name}.service`,
    labels: { [OWNER_LABEL.key]: OWNER_LABEL.value },
    // The garbage collector deletes the Unit with its Machine, even while this controller is down.
    ownerReferences: [{ apiVersion: API_VERSION, kind: 'Machine', name, uid }],
  }
  const spec: Unit['spec'] = {
    content: `[Service]
ExecStart=/bin/ping -n -O -i 10 ${address}
DynamicUser=yes
AmbientCapabilities=CAP_NET_RAW
Restart=always
RestartSec=10
`,
    placement: {
      machineSelector: { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'NotIn', values: [name] }] },
    },
    // The server's defaults, so that an unchanged Unit compares equal.
    desiredState: 'launched',
    failover: 'reschedule',
  }
  return [{ apiVersion: API_VERSION, kind: 'Unit', metadata, spec }]
}

function isUpToDate(current: Unit, desired: Unit): boolean {
  // The scheduler owns machineName, and the server keeps it when an update omits it.
  const { machineName: _, ...spec } = current.spec
  const hasSameOwner = isDeepStrictEqual(current.metadata.ownerReferences, desired.metadata.ownerReferences)
  return hasSameOwner && isDeepStrictEqual(spec, desired.spec)
}

/** Makes at most one write. The resourceVersion makes it fail with 409 if `current` is outdated. */
async function reconcileUnit(name: string, current: Unit | undefined, desired: Unit | undefined): Promise<void> {
  if (current === undefined) {
    await api.createClusterCustomObject({ ...UNITS, body: desired }, WITH_TIMEOUT)
    console.log(`created ${name}`)
  } else if (desired === undefined) {
    const preconditions = { resourceVersion: current.metadata.resourceVersion ?? '' }
    await api.deleteClusterCustomObject({ ...UNITS, name, body: { preconditions } }, WITH_TIMEOUT)
    console.log(`deleted ${name}`)
  } else if (!isUpToDate(current, desired)) {
    const metadata = { ...current.metadata, ownerReferences: desired.metadata.ownerReferences }
    await api.replaceClusterCustomObject({ ...UNITS, name, body: { ...desired, metadata } }, WITH_TIMEOUT)
    console.log(`updated ${name}`)
  }
}

/** Compares all Units with the plan, whatever has changed. Returns false if a write failed. */
async function reconcile(machines: readonly Machine[], units: readonly Unit[]): Promise<boolean> {
  const byName = (list: readonly Unit[]) => new Map(list.map((unit) => [unit.metadata.name, unit]))
  const current = byName(units)
  const desired = byName(machines.flatMap(planUnits))
  let hasSucceeded = true
  for (const name of new Set([...current.keys(), ...desired.keys()])) {
    try {
      await reconcileUnit(name, current.get(name), desired.get(name))
    } catch (error) {
      console.error(`cannot write ${name}: ${describeError(error)}`)
      hasSucceeded = false
    }
  }
  return hasSucceeded
}

/** Returns a cache of the selected objects once it is filled. An empty cache would look as if all were deleted. */
async function startInformer<T extends k8s.KubernetesObject>(
  plural: string,
  labelSelector: string,
  onChange: () => void,
): Promise<k8s.ObjectCache<T>> {
  let hasListed = false
  const list = async (): Promise<k8s.KubernetesListObject<T>> => {
    const objects = await api.listClusterCustomObject({ ...API, plural, labelSelector }, WITH_TIMEOUT)
    hasListed = true
    return objects
  }
  const informer = k8s.makeInformer(kubeconfig, `/apis/${API_VERSION}/${plural}`, list, labelSelector)
  informer.on('change', onChange)
  // The informer lists again when its resource version has expired, but stops at a failed request.
  informer.on('error', (error) => {
    console.error(`cannot watch ${plural}: ${describeError(error)}`)
    setTimeout(() => void informer.start(), RETRY_MS)
  })
  // start() resolves even if the list has failed.
  await informer.start()
  while (!hasListed) await sleep(SETTLE_MS)
  return informer
}

/** The library's own messages contain all response headers, or only "fetch failed". */
function describeError(error: unknown): string {
  if (error instanceof k8s.ApiException) return `${error.code} ${error.body ?? ''}`.trim()
  return String((error instanceof Error && error.cause) || error)
}

/** Request options. Without a timeout, a server that has stopped responding blocks the controller for minutes. */
const WITH_TIMEOUT: k8s.ConfigurationOptions = {
  middlewareMergeStrategy: 'append',
  middleware: [
    {
      pre: (request) => {
        request.setSignal(AbortSignal.timeout(REQUEST_TIMEOUT_MS))
        return new k8s.Observable(Promise.resolve(request))
      },
      post: (response) => new k8s.Observable(Promise.resolve(response)),
    },
  ],
}

const kubeconfig = new k8s.KubeConfig()
kubeconfig.loadFromDefault()
const api = kubeconfig.makeApiClient(k8s.CustomObjectsApi)

let wake = (): void => {}
const machines = await startInformer<Machine>('machines', MACHINE_SELECTOR, () => wake())
const units = await startInformer<Unit>('units', `${OWNER_LABEL.key}=${OWNER_LABEL.value}`, () => wake())
console.log('watching Machines and Units')

while (true) {
  // Created before the pass, so that a change during the pass causes another one.
  const changed = new Promise<void>((resolve) => {
    wake = resolve
  })
  const hasSucceeded = await reconcile(machines.list(), units.list())
  await (hasSucceeded ? changed : sleep(RETRY_MS))
  await sleep(SETTLE_MS)
}
