/**
 * A projection exposes the objects of one kind as keys, and translates writes of those keys into object writes. To add
 * one, create a file like `flannel.ts` and list it in `index.ts`.
 *
 * The object is the source of truth: a node that differs from it is rewritten. All functions are pure and total. They
 * take Unicode strings rather than byte strings, and times in Unix milliseconds.
 *
 * Two invariants must hold: `toObject(n, o)` returns `o` for every node `n` in `toNodes(o)`, and a write preserves the
 * fields that the projection does not expose.
 */
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import type { Failure } from '../failure.ts'
import { isBelow } from '../tree.ts'

export interface ProjectedNode {
  readonly key: string
  readonly value: string
  /** Undefined if the node does not expire. */
  readonly expires: number | undefined
}

/** A message for the object's owner that explains why it cannot be projected. */
export interface Fault {
  readonly fault: string
}

/**
 * Classifies a key: `object` for a projected key, whether or not it exists, `plain` for an ordinary key, or a failure
 * if the key is not allowed.
 */
export type KeyClass = 'object' | 'plain' | Failure

export interface Projection {
  readonly kind: Kind
  /** The directories that contain the nodes, outermost first. Every node is a direct child of one of them. */
  readonly directories: readonly [string, ...string[]]
  /** Classifies a key below `directories[0]`. */
  classify(key: string): KeyClass
  /** Returns no nodes for objects that the projection deliberately omits. */
  toNodes(object: ApiObject): readonly ProjectedNode[] | Fault
  /**
   * Returns the object that results from writing `node`. `current` owns the key and must not be modified; without it,
   * the object is new and its name is a proposal. `nameAt` returns the name of the object that owns another key.
   */
  toObject(
    node: ProjectedNode,
    current: ApiObject | undefined,
    nameAt: (key: string) => string | undefined,
  ): ApiObject | Failure
  /** Assigns a new object to the machine that created it, if the object can belong to a machine. */
  assignToMachine(object: ApiObject, machine: string): ApiObject
}

export function isFault(result: readonly ProjectedNode[] | Fault): result is Fault {
  return 'fault' in result
}

/** A key is a projected object, an invalid location, a directory of projected keys, or unrelated. */
type Location =
  | { readonly is: 'object'; readonly projection: Projection }
  /** The key is one of a projection's directories or an ancestor of them. */
  | { readonly is: 'above'; readonly projections: readonly Projection[] }
  | { readonly is: 'refused'; readonly why: Failure }
  | { readonly is: 'plain' }

export function locate(projections: readonly Projection[], key: string): Location {
  const above = projections.filter(({ directories }) => directories.some((each) => each === key || isBelow(each, key)))
  if (above.length > 0) return { is: 'above', projections: above }
  const projection = projections.find(({ directories }) => isBelow(key, directories[0]))
  const keyClass = projection?.classify(key) ?? 'plain'
  if (projection === undefined || keyClass === 'plain') return { is: 'plain' }
  return keyClass === 'object' ? { is: 'object', projection } : { is: 'refused', why: keyClass }
}

/** Whether `locate` can return anything other than `plain`. Called for every write, so it does not allocate. */
export function mayAffectProjection(projections: readonly Projection[], key: string): boolean {
  return projections.some(({ directories: [outer] }) =>
    key.length < outer.length
      ? outer[key.length] === '/' && outer.startsWith(key)
      : key.startsWith(outer) && (key.length === outer.length || key[outer.length] === '/'),
  )
}
