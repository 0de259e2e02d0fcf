/** The policy kinds that earlier releases stored without acting on them, and the plugins' view of the active objects. */
import { INACTIVE } from '../../crds/keys/server.ts'
import { activationCommand, isInactive } from '../../crds/kind/inactive.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { FORMERLY_STORED_ONLY } from '../../crds/kubernetes/formerly-stored-only.ts'
import type { RunningMigration } from '../migrations/migration.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { type Entry, objectOf } from '../registry/entry.ts'
import type { KindCache } from '../registry/kind-cache.ts'
import type { Registry } from '../registry/registry.ts'
import { markInactive } from './mark-inactive.ts'

export const INACTIVE_POLICIES_MIGRATION = markInactive('stored-only-kinds-inactive', FORMERLY_STORED_ONLY, () => true)

/** Completes the migration before a new object is stored, which it would otherwise mark, and warns about inactive ones. */
export function inactivePolicyAdmission(migration: RunningMigration): AdmissionPlugin {
  const keys = new Set(FORMERLY_STORED_ONLY.map(({ key }) => key))
  return {
    handles: (kind) => keys.has(kind.key),
    validate: async ({ metadata }, { kind, warn }) => {
      await migration.complete()
      if (!isInactive(metadata)) return
      const command = activationCommand(`${kind.singular}/${metadata.name}`, metadata.namespace)
      warn(
        `${kind.kind} "${metadata.name}" has no effect because of its ${INACTIVE} annotation; to activate it, run: ${command}`,
      )
    },
  }
}

/** The objects of one kind that are not marked inactive. Each version of an object is parsed and compiled once. */
export class ActiveObjects<Compiled> {
  readonly #cache: KindCache
  readonly #compile: (object: ApiObject, entry: Entry) => Compiled
  readonly #compiled = new WeakMap<Entry, readonly Compiled[]>()

  constructor(registry: Registry, kind: Pick<Kind, 'key'>, compile: (object: ApiObject, entry: Entry) => Compiled) {
    this.#cache = registry.feed.cache(kind)
    this.#compile = compile
  }

  /** True if the kind has no objects at all. */
  get isEmpty(): boolean {
    return this.#cache.entries.size === 0
  }

  /** Ordered by name. The results are shared and must not be modified. */
  list(namespace = '-'): Compiled[] {
    return [...this.#cache.entries.from('', `${namespace}/`)].flatMap((entry) => {
      let compiled = this.#compiled.get(entry)
      if (compiled === undefined) {
        const object = objectOf(entry)
        compiled = isInactive(object.metadata) ? [] : [this.#compile(object, entry)]
        this.#compiled.set(entry, compiled)
      }
      return compiled
    })
  }
}
