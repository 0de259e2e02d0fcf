/** Runs the informer of the pods bound to this machine, and their reconciler. */

import { setMaxListeners } from 'node:events'
import { Pod } from '../../crds/kubernetes/index.ts'
import { createInformer } from '../../lib/client/informer.ts'
import type { Source } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { boundObjects } from '../bound-objects.ts'
import type { DataCopies } from '../data-copies/index.ts'
import { openObjectCache } from '../object-cache.ts'
import type { StaticObjectSource } from '../static/index.ts'
import { reconcileMirrors } from '../static/mirrors.ts'
import { type FilesOptions, openContainerFiles } from './files/index.ts'
import { openPodManager } from './known-pods.ts'
import { reconcile } from './reconciler.ts'
import type { ReconcilerOptions } from './reconciler-options.ts'
import { openRecords } from './records.ts'
import type { MachineRoom } from './resize/allocation.ts'
import { createPodStatusWriter } from './status-writer.ts'
import { watchClaimedVolumes } from './volumes/claimed.ts'

export interface PodsOptions
  extends Omit<ReconcilerOptions, 'pods' | 'claimed' | 'records' | 'files' | 'writer' | 'loop' | 'tokenGeneration'>,
    Pick<FilesOptions, 'onContainerFiles' | 'evictionHard'> {
  /** Subscribes to the renewals of the machine's certificate. */
  readonly onTlsRenewal?: ((listener: () => void) => void) | undefined
  /** Static pods, which run independently of the API server. */
  readonly staticPods: StaticObjectSource<Pod>
  /** Reports changes of the transfers that create volume directories on this machine. */
  readonly transfers?: Source
  readonly copies?: DataCopies
  readonly onVolumeSize?: (volumeName: string, bytes: number) => void
  /** The capacity and the units against which a resize is checked. */
  readonly room: () => MachineRoom
  /** How long to wait for the API server before starting from the checkpoints. Default 5,000. */
  readonly serverWaitMs?: number | undefined
}

const SERVER_WAIT_MS = 5_000

/** Stopping the runnable leaves the pods running. */
export function podsRunnable(options: PodsOptions): Runnable {
  return { name: 'pods', start: (signal) => run(options, signal) }
}

async function run(options: PodsOptions, signal: AbortSignal): Promise<void> {
  // Every call in flight listens to the signal, and Node.js warns of a leak above ten listeners.
  setMaxListeners(0, signal)
  const { client, machineName, dataDir, staticPods, log } = options
  const loop = createLoop()
  const informer = createInformer({
    client,
    kind: Pod,
    fieldSelector: fieldEquals('spec.nodeName', machineName),
    onChange: () => {
      bound.invalidate()
      loop.wake()
    },
    log,
  })
  const bound = boundObjects<Pod>(informer, ({ spec }) => spec.nodeName === machineName)
  const checkpoints = openObjectCache<Pod>(dataDir, 'Pod')
  let hasServerWaitExpired = false
  void sleep(systemClock, options.serverWaitMs ?? SERVER_WAIT_MS, signal).then(() => {
    hasServerWaitExpired = true
    loop.wake()
  })
  const pods = await openPodManager({
    bound,
    ready: informer.ready,
    hasServerWaitExpired: () => hasServerWaitExpired,
    staticPods,
    checkpoints,
    room: options.room,
    log,
  })
  const records = await openRecords(dataDir, log)
  const files = await openContainerFiles({ ...options, pods, onChange: loop.wake })
  void informer.ready.then(loop.wake)
  const unsubscribes = [staticPods.subscribe(loop.wake), options.loadedImages?.subscribe(loop.wake)]
  const writer = createPodStatusWriter({ client, pods: bound, wake: loop.wake, log, signal })
  const claimed = watchClaimedVolumes({ ...options, onChange: loop.wake, signal })
  const mirrors = reconcileMirrors({ client, kind: Pod, machineName, informer, staticObjects: staticPods, log }, signal)
  // A CA rotation renews the machine's certificate, and then revokes the tokens that the old CA has signed.
  let renewals = 0
  options.onTlsRenewal?.(() => {
    renewals += 1
    loop.wake()
  })
  await Promise.all([
    informer.start(signal),
    reconcile({ ...options, pods, claimed, records, files, writer, loop, tokenGeneration: () => renewals }, signal),
    mirrors,
    files.run(signal),
  ])
  for (const unsubscribe of unsubscribes) unsubscribe?.()
  await writer.idle()
}
