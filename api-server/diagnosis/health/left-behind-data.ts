/** The data of an image's `VOLUME` that a machine keeps, although its workload runs without it. */
import { Machine, Namespace } from '../../../crds/index.ts'
import type { LeftBehindData } from '../../../crds/machine/left-behind-data.ts'
import { findTopOwner } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import type { Warning } from './result.ts'

interface Entry extends LeftBehindData {
  readonly machine: string
}

interface Finding {
  readonly subject: PartialObject
  readonly warning: Warning
}

const MAX_NAMED = 3

/** By the subject's UID. That is the workload, or the machine if the workload is gone. The machine may be down. */
export function findLeftBehindData(view: View): ReadonlyMap<string | undefined, Finding> {
  return view.memoize('left-behind data', () => {
    const groups = new Map<string | undefined, { subject: PartialObject; entries: [Entry, ...Entry[]] }>()
    for (const { metadata, status } of view.unrestricted().list<Machine>(Machine))
      for (const data of status?.leftBehindData ?? []) {
        const subject = findWorkload(data, view) ?? view.get<Machine>(Machine, undefined, metadata.name)
        if (subject === undefined) continue
        const entry = { ...data, machine: metadata.name }
        const group = groups.get(subject.metadata.uid)
        if (group) group.entries.push(entry)
        else groups.set(subject.metadata.uid, { subject, entries: [entry] })
      }
    return new Map([...groups].map(([uid, { subject, entries }]) => [uid, { subject, warning: describe(entries) }]))
  })
}

/** Undefined if the caller may not see it, or if its namespace is a later one, which may be another tenant's. */
function findWorkload({ workload, since }: LeftBehindData, view: View): PartialObject | undefined {
  const [namespace = '', kindName = '', name = ''] = workload.split('/')
  const createdAt = view.unrestricted().get(Namespace, undefined, namespace)?.metadata.creationTimestamp
  const kind = view.findKind({ kind: kindName })
  if (kind === undefined || Date.parse(createdAt ?? '') > Date.parse(since)) return undefined
  const object = view.get(kind, namespace, name)
  return object && findTopOwner(object, view)
}

function describe(entries: readonly [Entry, ...Entry[]]): Warning {
  const [{ workload, machine, directory, since }] = entries
  const places = entries
    .slice(0, MAX_NAMED)
    .map((entry) => `${entry.path} of ${entry.workload} is on ${entry.machine} in ${entry.directory}`)
  if (entries.length > MAX_NAMED) places.push(`${entries.length - MAX_NAMED} more`)
  const archive = `flotilla exec ${machine} -- tar -C ${directory} -c .`
  const message =
    `data of an image's VOLUME was left behind: ${places.join('; ')}. To get it back, mount a volume at that path ` +
    `and run "${archive} | flotilla volume import pvc/CLAIM -n ${workload.split('/')[0]} --from -". ` +
    `Afterward, or to give it up, run "flotilla exec ${machine} -- rm -r ${directory}"`
  return { reason: 'ImageVolumeLeftBehind', message, machine, since }
}
