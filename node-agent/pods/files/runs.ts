/** Keeps the record of a container's files in step with its runs. */
import { existsSync } from 'node:fs'
import { LABEL } from '../../../crds/keys/containers.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { successionKey } from '../../../lib/domain/workloads/container-files.ts'
import { uidOf } from '../../bound-objects.ts'
import type { EngineContainer } from '../engine.ts'
import { attemptOf, hasStarted } from '../observed-pod.ts'
import type { PodContainer } from '../plan.ts'
import type { KeptDirectory, KeptVolumes } from '../volumes/image-volumes.ts'
import { collect, createRecord, findServiceName, give, hasFilesToKeep, holderOf } from './handover.ts'
import { readOwner } from './owners.ts'
import { type FilesRecord, type KeptVolume, volumeDirectory } from './store.ts'
import { inherit, isStaying, type SuccessionHost } from './succession.ts'
import { hasWrittenFiles } from './trees.ts'

function lockOf(pod: Readonly<Pod>): Pick<FilesRecord, 'key' | 'podUid'> {
  return { key: successionKey(pod), podUid: uidOf(pod) }
}

/** Records the latest run that has started. One that an older agent has created gets its record here. */
export async function track(run: EngineContainer, host: SuccessionHost): Promise<void> {
  const { store, engine } = host
  const { [LABEL.uid]: uid = '', [LABEL.container]: name = '' } = run.labels
  const pod = host.findPod(uid)
  if (run.isRemoved || run.fault || !hasFilesToKeep(pod, run)) return
  await store.exclusively(pod ? lockOf(pod) : (store.find(uid, name) ?? { podUid: uid }), async () => {
    const record = store.find(uid, name)
    if (record === undefined) {
      const isHandedOver = store
        .list()
        .some(
          ({ podUid, container, earlierPodUids }) => container === name && [podUid, ...earlierPodUids].includes(uid),
        )
      if (!isHandedOver) await give(await createRecord(pod, run, engine), run, host)
    } else if (record.attempt < attemptOf(run)) await give(record, run, host)
    else if (record.holder?.id === run.id && record.holder.volumes.some(({ startedAt }) => startedAt !== run.startedAt))
      await store.save({ ...record, holder: holderOf(run) })
  })
}

export async function prepare(
  pod: Readonly<Pod>,
  container: PodContainer,
  attempt: number,
  host: SuccessionHost,
): Promise<KeptVolumes> {
  const { store } = host
  const find = () => store.find(uidOf(pod), container.name)
  const previous = host.findObserved(uidOf(pod))?.containers.get(container.name)?.find(hasStarted)
  if (previous) await track(previous, host)
  else if (find() === undefined) await inherit(pod, container, host)
  if (find() === undefined) return []
  const record = await store.exclusively(lockOf(pod), async () => {
    const current = find()
    // The container of this attempt exists already if its start is being repeated.
    return current && current.attempt < attempt ? collect(current, host) : current
  })
  if (record === undefined) return []
  const present = record.volumes.filter(({ path }) => existsSync(volumeDirectory(record, path)))
  return present.map((volume) => openDirectory(record, volume, host))
}

function openDirectory(record: FilesRecord, volume: KeptVolume, { store }: SuccessionHost): KeptDirectory {
  const { path } = volume
  const directory = volumeDirectory(record, path)
  const change = (fields: Partial<KeptVolume>): Promise<void> =>
    store.exclusively(record, async () => {
      const current = store.get(record.id)
      if (current?.podUid !== record.podUid) throw new Error('another pod has taken over its files')
      const volumes = current.volumes.map((each) => (each.path === path ? { ...each, ...fields } : each))
      await store.save({ ...current, volumes })
    })
  let isUsed = volume.unusedSinceMs === undefined
  return {
    path,
    directory,
    movingTo: volume.movingTo,
    hasData: async () => isUsed && (await hasWrittenFiles(directory, volume)),
    beginMove: (movingTo) => change({ movingTo }),
    setUsed: async (isNowUsed) => {
      if (isNowUsed === isUsed && volume.movingTo === undefined) return
      const unusedSinceMs = isNowUsed ? undefined : Date.now()
      await change({ movingTo: undefined, leftBehindAtMs: undefined, unusedSinceMs })
      isUsed = isNowUsed
    },
    leaveBehind: async () => {
      await change({ movingTo: undefined, leftBehindAtMs: Date.now(), unusedSinceMs: Date.now() })
      isUsed = false
    },
  }
}

export async function attach(
  pod: Readonly<Pod>,
  id: string,
  hasImageVolumes: boolean,
  host: SuccessionHost,
): Promise<void> {
  const { store, engine, client, signal } = host
  const serviceName = findServiceName(pod)
  if (!hasImageVolumes && serviceName === undefined) return
  const run = await engine.inspect(id)
  if (run === undefined) return
  const find = () => store.find(uidOf(pod), run.labels[LABEL.container] ?? '')
  // A restart must not wait for the server. Without the UID, the Service is recognized by its age.
  const subject = { namespace: pod.metadata.namespace ?? '', serviceName }
  const isNewService = serviceName !== undefined && find() === undefined
  const service = isNewService ? await readOwner(client, subject, signal).catch(() => undefined) : undefined
  await store.exclusively(lockOf(pod), async () => {
    const record = find()
    if (record) await give(record, run, host)
    else if (hasFilesToKeep(pod, run) && isStaying(uidOf(pod), host))
      await give({ ...(await createRecord(pod, run, engine)), serviceUid: service?.metadata.uid }, run, host)
  })
}
