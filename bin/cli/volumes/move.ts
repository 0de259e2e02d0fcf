/** `flotilla volume move`, and the moves of a drain. */

import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import { podSources } from '../../../crds/kubernetes/pod/sources.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { CLAIMS, PODS, VOLUMES } from '../../../lib/client/resources.ts'
import { isTerminal } from '../../../lib/workloads/pod-state.ts'
import { readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { list, parseSource } from './backups.ts'
import { type Print, runTransfers } from './transfers.ts'

interface Options {
  readonly namespace?: string
  readonly to?: string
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
  const requests = claims.map((claim) => ({ target: claim, spec: { machineName } }))
  return (await runTransfers(session, requests, print)) !== undefined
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
