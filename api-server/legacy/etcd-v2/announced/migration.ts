/** Release 0.1.0 let every pod announce any name. The upgrade grants each namespace the names that it uses. */

import { ANNOUNCE, ANNOUNCE_NAMES } from '../../../../crds/keys/access.ts'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import {
  CronJob,
  DaemonSet,
  Deployment,
  Namespace,
  Pod,
  ReplicaSet,
  ReplicationController,
  StatefulSet,
} from '../../../../crds/kubernetes/index.ts'
import { templateOf } from '../../../../crds/kubernetes/pod/template.ts'
import type { Migration } from '../../../migrations/migration.ts'
import { objectOf } from '../../../registry/entry.ts'
import type { Registry } from '../../../registry/registry.ts'
import { SERVICE_NAME } from './announcement.ts'
import { ANY, DEFAULT_NAMESPACE, listedNames } from './names.ts'

/** Templates count too, because a workload may have no pod at the time of the upgrade. */
const ANNOUNCERS = [Pod, Deployment, ReplicaSet, ReplicationController, StatefulSet, DaemonSet, CronJob] as Kind[]

export function grantAnnouncedNames(registry: Registry): Migration {
  let used: Map<string, Set<string>> | undefined
  return {
    name: 'announce-names',
    kind: Namespace as Kind,
    migrate: (namespace) => {
      used ??= announcedNames(registry)
      const { name, annotations } = namespace.metadata
      const names = name === DEFAULT_NAMESPACE ? namesForDefault(used) : [...(used.get(name) ?? [])].toSorted()
      if (names.length === 0 || listedNames(namespace) !== undefined) return undefined
      const metadata = { ...namespace.metadata, annotations: { ...annotations, [ANNOUNCE_NAMES]: names.join() } }
      return { ...namespace, metadata }
    },
  }
}

/** `default` needs a list only to keep a name that another namespace is about to be granted. */
function namesForDefault(used: ReadonlyMap<string, ReadonlySet<string>>): string[] {
  const own = used.get(DEFAULT_NAMESPACE)
  const others = [...used].flatMap(([namespace, names]) => (namespace === DEFAULT_NAMESPACE ? [] : [...names]))
  return others.some((name) => own?.has(name)) ? [ANY] : []
}

function announcedNames(registry: Registry): Map<string, Set<string>> {
  const used = new Map<string, Set<string>>()
  for (const kind of ANNOUNCERS)
    for (const entry of registry.feed.cache(kind).entries.from('')) {
      if (entry.namespace === undefined || !entry.bytes.includes(ANNOUNCE)) continue
      const object = objectOf(entry)
      const name = recordAt(recordAt(templateOf(object) ?? object, 'metadata'), 'annotations')?.[ANNOUNCE]
      if (typeof name === 'string' && SERVICE_NAME.test(name))
        used.set(entry.namespace, (used.get(entry.namespace) ?? new Set<string>()).add(name))
    }
  return used
}
