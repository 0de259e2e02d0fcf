/**
 * The kinds currently served: built-in kinds and those defined by CRDs. Discovery and OpenAPI cache through `derived`.
 */
import type { Kind } from '../../crds/kind/kind.ts'

export class ServedKinds {
  readonly #builtIn: readonly Kind[]
  #all: readonly Kind[] = []
  #byKey: ReadonlyMap<string, Kind> = new Map()
  #generation = 0

  constructor(builtIn: readonly Kind[]) {
    this.#builtIn = builtIn
    this.replaceCustom([])
  }

  /** Built-in kinds first; then by group, the preferred version of each before the others. */
  get all(): readonly Kind[] {
    return this.#all
  }

  get builtIn(): readonly Kind[] {
    return this.#builtIn
  }

  find(group: string, version: string, plural: string): Kind | undefined {
    return this.#byKey.get(group === '' ? `${version}/${plural}` : `${group}/${version}/${plural}`)
  }

  replaceCustom(custom: readonly Kind[]): void {
    this.#all = [...this.#builtIn, ...custom.toSorted(compareKinds)]
    this.#byKey = new Map(this.#all.map((kind) => [kind.key, kind]))
    this.#generation++
  }

  /** Memoizes `compute` until the set of kinds changes. */
  derived<T>(compute: (kinds: readonly Kind[]) => T): () => T {
    let cached: { readonly from: number; readonly value: T } | undefined
    return () => {
      if (cached?.from !== this.#generation) cached = { from: this.#generation, value: compute(this.#all) }
      return cached.value
    }
  }
}

function compareKinds(a: Kind, b: Kind): number {
  return compareText(a.group, b.group) || compareVersions(a.version, b.version) || compareText(a.plural, b.plural)
}

function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0
}

const VERSION = /^v([1-9]\d*)(?:(alpha|beta)([1-9]\d*))?$/
const STAGES = ['alpha', 'beta', undefined]

/**
 * The order in which Kubernetes prefers versions of a group: v2 before v1, v1 before v1beta2, v1beta1 before v1alpha1.
 * Negative if `a` is preferred. Names that do not match the pattern sort last, alphabetically.
 */
export function compareVersions(a: string, b: string): number {
  const [one, other] = [VERSION.exec(a), VERSION.exec(b)]
  if (one === null || other === null) return one ? -1 : other ? 1 : a < b ? -1 : a > b ? 1 : 0
  const [first, second] = [rankOf(one), rankOf(other)]
  const at = first.findIndex((rank, i) => rank !== second[i])
  return at < 0 ? 0 : (second[at] ?? 0) - (first[at] ?? 0)
}

/** Sort key: stability, major version, then alpha or beta number. */
function rankOf([, major, stage, minor]: RegExpExecArray): readonly number[] {
  return [STAGES.indexOf(stage), Number(major), Number(minor ?? 0)]
}
