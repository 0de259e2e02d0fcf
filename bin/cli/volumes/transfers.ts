/** Creates VolumeTransfers and reports their progress. A transfer continues after Ctrl-C. */
import { type BackupSource, backupNamePrefix, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import { podSources } from '../../../crds/kubernetes/pod/sources.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { isFinished, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import {
  CLAIMS,
  collectionPath,
  NAMESPACES,
  objectPath,
  PODS,
  TRANSFERS,
  VOLUMES,
} from '../../../lib/client/resources.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { isTerminal } from '../../../lib/workloads/pod-state.ts'
import { readObject, readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import { parseSinceMs } from '../journal/since.ts'
import { printable } from '../terminal/output.ts'
import { findBackup, list, parseSource } from './backups.ts'

interface Options {
  readonly namespace?: string
  readonly to?: string
  readonly at?: string
  readonly as?: string
}

type Spec = VolumeTransfer['spec']

const POLL_MS = 250
const BYTES_EVERY_MS = 4_000
const NO_CONTROLLER_AFTER_MS = 5_000
const STEPS: Readonly<Record<string, string>> = {
  Stopping: 'stopping the pods that use it',
  Finishing: 'completing the copy',
  Switching: 'switching to the new copy',
}

function parseClaim({ api }: Session, word: string, { namespace = api.namespace }: Options): BackupSource {
  const source = parseSource(word, namespace)
  if (source.kind === 'Unit') throw new Error(`${word} is not a claim; use pvc/NAME`)
  return source
}

export async function move(session: Session, words: readonly string[], options: Options): Promise<number> {
  const claims = [
    ...new Map(words.map((word) => parseClaim(session, word, options)).map((one) => [sourceKey(one), one])).values(),
  ]
  for (const claim of claims) {
    const group = await claimsMovingWith(session, claim)
    if (group.some((one) => !claims.map(sourceKey).includes(sourceKey(one))))
      throw new Error(
        `a pod uses these claims together, so they must move together: flotilla volume move ${group.map(sourceKey).join(' ')} --to ${options.to}`,
      )
  }
  return (await moveAll(session, claims, options.to, session.out.line)) ? 0 : 1
}

async function moveAll(
  session: Session,
  claims: readonly BackupSource[],
  machineName: string | undefined,
  print: Print,
) {
  const started: [BackupSource, VolumeTransfer][] = []
  for (const claim of claims) started.push([claim, await start(session, claim, { claimName: claim.name, machineName })])
  return (await Promise.all(started.map((each) => follow(session, ...each, print)))).every(Boolean)
}

/** The claim, and the provisioned claims that pods tie to its machine. Pods that run elsewhere tie nothing. */
async function claimsMovingWith(session: Session, claim: BackupSource): Promise<BackupSource[]> {
  const pods = (await list<Pod>(session, PODS, claim.namespace)).filter((pod) => pod.spec.nodeName && !isTerminal(pod))
  const claims = await list<PersistentVolumeClaim>(session, CLAIMS, claim.namespace)
  // Users of a namespace may not read volumes, but provisioned ones have this prefix.
  const isDirectory = (name: string) =>
    claims.some(({ metadata, spec }) => metadata.name === name && spec.volumeName?.startsWith('pvc-'))
  const names = new Set([claim.name])
  for (const name of names)
    for (const used of pods.map(({ spec }) => podSources(spec).claims))
      if (used.includes(name)) for (const other of used.filter(isDirectory)) names.add(other)
  return [...names].map((name) => ({ ...claim, name }))
}

/** For `drain --move-volumes`. Moves the claims of one pod at a time, and returns false at the first failure. */
export async function moveVolumesOff(session: Session, machine: string): Promise<boolean> {
  const done = new Set<string>()
  for (const volume of await list<PersistentVolume>(session, VOLUMES)) {
    const { namespace = '', name = '' } = volume.spec.claimRef ?? {}
    const claim: BackupSource = { kind: 'PersistentVolumeClaim', namespace, name }
    if (directoryMachine(volume) !== machine || volume.status?.phase !== 'Bound' || done.has(sourceKey(claim))) continue
    const object = await readObjectIfExists(session.api, CLAIMS, name, { namespace, signal: session.signal })
    // An ephemeral claim is deleted with its pod.
    if (!object || object.metadata.ownerReferences?.some(({ kind }) => kind === 'Pod')) continue
    const group = await claimsMovingWith(session, claim)
    if (!(await moveAll(session, group, undefined, session.out.note))) return false
    for (const moved of group) done.add(sourceKey(moved))
  }
  return true
}

export async function restore(session: Session, word: string, options: Options): Promise<number> {
  const { api, out, signal } = session
  const source = parseSource(word, options.namespace ?? api.namespace)
  const { namespace } = source
  const at = options.at === undefined ? undefined : new Date(parseSinceMs(options.at, Date.now()))
  if (source.kind === 'Unit' && (options.as ?? options.to))
    throw new Error('a unit is restored in place, on its machine; omit --as and --to')
  if (options.as && (await readObjectIfExists(api, CLAIMS, options.as, { namespace, signal })))
    throw new Error(`pvc/${options.as} already exists in the namespace ${namespace}; choose another name for --as`)
  const isMissing = await readObject(api, NAMESPACES, namespace, { signal }).then(
    () => false,
    (error) => isApiError(error, 404),
  )
  if (isMissing) {
    const body = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } }
    await api.request('POST', collectionPath(NAMESPACES), { body, signal })
    await out.line(`namespace/${namespace} created`)
  }
  const backup = await findBackup(session, source, at)
  const target = { ...source, name: options.as ?? source.name }
  const subject = source.kind === 'Unit' ? { unitName: target.name } : { claimName: target.name }
  const { snapshotTime, machineName } = backup.status ?? {}
  await out.line(printable(`${sourceKey(target)}: restoring the backup of ${snapshotTime}, taken on ${machineName}`))
  const transfer = await start(session, target, {
    ...subject,
    backupName: backup.metadata.name,
    machineName: options.to,
  })
  const result = await follow(session, target, transfer, out.line)
  if (result?.status?.sourceVolume)
    out.note(`to delete the replaced data: flotilla volume discard ${sourceKey(target)}`)
  return result ? 0 : 1
}

export async function discard(session: Session, word: string, options: Options): Promise<void> {
  const { api, out, signal } = session
  const claim = parseClaim(session, word, options)
  // A finished restore keeps its finalizer for as long as the replaced volume exists.
  const restores = (await list<VolumeTransfer>(session, TRANSFERS, claim.namespace)).filter(
    ({ metadata, spec, status }) =>
      spec.claimName === claim.name &&
      spec.backupName &&
      status?.phase === 'Succeeded' &&
      status.sourceVolume &&
      metadata.finalizers?.length,
  )
  if (restores.length === 0) await out.line(`${sourceKey(claim)} has no replaced data`)
  for (const { metadata, status } of restores) {
    const patch = { body: { spec: { discardReplaced: true } }, contentType: 'application/merge-patch+json', signal }
    await api.request('PATCH', objectPath(TRANSFERS, metadata.name, claim.namespace), patch)
    await out.line(`persistentvolume/${status?.sourceVolume}, replaced at ${status?.phaseTime}, is marked for deletion`)
  }
}

/** Returns the same transfer if it is already in progress, so that repeating a command resumes its output. */
async function start(session: Session, target: BackupSource, spec: Spec): Promise<VolumeTransfer> {
  const fields = Object.keys(spec) as (keyof Spec)[]
  const existing = (await list<VolumeTransfer>(session, TRANSFERS, target.namespace)).find(
    (one) =>
      !isFinished(one) &&
      one.spec.backupName === spec.backupName &&
      fields.every((field) => one.spec[field] === spec[field]),
  )
  if (existing) return existing
  const metadata = { generateName: `${spec.backupName ? 'restore' : 'move'}-${backupNamePrefix(target)}` }
  const body = { apiVersion: 'flotilla.dev/v1', kind: TRANSFERS.kind, metadata, spec }
  const path = collectionPath(TRANSFERS, target.namespace)
  return (await session.api.request('POST', path, { body, signal: session.signal })).value as VolumeTransfer
}

type Print = (line: string) => unknown

/** Resolves with the transfer if it succeeds. */
async function follow(session: Session, target: BackupSource, created: VolumeTransfer, print: Print) {
  const { api, out, signal } = session
  const { name, namespace } = created.metadata
  const begunMs = performance.now()
  let [transfer, shown, shownAtMs, shownPhase] = [created, '', 0, '']
  while (!isFinished(transfer)) {
    const [nowMs, { phase = '' } = {}] = [performance.now(), transfer.status]
    const text = phase
      ? describe(transfer)
      : nowMs - begunMs > NO_CONTROLLER_AFTER_MS
        ? 'waiting for the controllers'
        : ''
    if (text !== shown && (phase !== shownPhase || nowMs - shownAtMs > BYTES_EVERY_MS)) {
      await print(printable(`${sourceKey(target)}: ${text}`))
      ;[shown, shownAtMs, shownPhase] = [text, nowMs, phase]
    }
    if (!(await sleep(systemClock, POLL_MS, signal)))
      out.note(`the transfer continues; to cancel it: kubectl delete volumetransfer ${name} -n ${namespace}`)
    signal.throwIfAborted()
    const latest = await readObjectIfExists(api, TRANSFERS, name, { namespace, signal }).catch((error: unknown) => {
      if (signal.aborted || !isTransientError(error)) throw error
      return transfer
    })
    if (latest === undefined) throw new Error(`volumetransfer/${name} was deleted`)
    transfer = latest as VolumeTransfer
  }
  const [verb, { phase, message } = {}] = [transfer.spec.backupName ? 'restored' : 'moved', transfer.status]
  if (phase === 'Failed') return void out.note(printable(`error: ${sourceKey(target)} was not ${verb}: ${message}`))
  await print(printable(`${sourceKey(target)} ${verb}: ${message}`))
  return transfer
}

function describe({ status = {} }: VolumeTransfer): string {
  const { phase = '', machineName, totalBytes, progress, message } = status
  const total = totalBytes ? ` of about ${formatBytes(totalBytes)}` : ''
  const step =
    STEPS[phase] ?? `copying to ${machineName}${progress?.bytes ? `: ${formatBytes(progress.bytes)}${total}` : ''}`
  return message ? `${step}: ${message}` : step
}
