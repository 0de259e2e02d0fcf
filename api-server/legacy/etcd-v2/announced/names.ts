/** Which namespaces may announce pods under which service names. The keys themselves do not contain a namespace. */

import { ANNOUNCE_NAMES } from '../../../../crds/keys/access.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'

export const ANY = '*'
/** This namespace's Services also select Units, so it shares their names unless it has its own list. */
export const DEFAULT_NAMESPACE = 'default'

export function listedNames(namespace: Pick<ApiObject, 'metadata'> | undefined): string[] | undefined {
  const names = namespace?.metadata.annotations?.[ANNOUNCE_NAMES]?.split(',')
  return names?.map((name) => name.trim()).filter((name) => name !== '')
}

export class AnnounceNames {
  readonly #lists = new Map<string, readonly string[]>()

  /** Records a Namespace, or its deletion. Returns whether any permission changed. */
  put(name: string, namespace: Pick<ApiObject, 'metadata'> | undefined): boolean {
    const [before, names] = [this.#lists.get(name), listedNames(namespace)]
    if (names === undefined) this.#lists.delete(name)
    else this.#lists.set(name, names)
    return before?.join() !== names?.join()
  }

  allows(namespace: string, service: string): boolean {
    const names = this.#lists.get(namespace)
    if (names !== undefined) return names.includes(service) || names.includes(ANY)
    return namespace === DEFAULT_NAMESPACE && ![...this.#lists.values()].some((list) => list.includes(service))
  }
}
