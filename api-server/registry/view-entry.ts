/** The objects of a view, such as Nodes or `events.k8s.io` Events, which are projected from those of a stored kind. */
import type { ApiObject, View } from '../../crds/kind/kind.ts'
import { parseJson, toJson } from '../../lib/encoding/json.ts'
import { type Entry, textWithoutManagedFields } from './entry.ts'

/** Projects its source on the first read, so that a view without clients does not store every object a second time. */
export class ViewEntry implements Entry {
  readonly source: Entry
  readonly #project: (source: Entry) => Entry
  #projected: Entry | undefined

  constructor(source: Entry, project: (source: Entry) => Entry) {
    this.source = source
    this.#project = project
  }

  get key(): string {
    return this.source.key
  }

  get name(): string {
    return this.source.name
  }

  get namespace(): string | undefined {
    return this.source.namespace
  }

  get version(): bigint {
    return this.source.version
  }

  get stamp(): string | undefined {
    return this.source.stamp
  }

  get bytes(): Buffer {
    return this.#read().bytes
  }

  get labels(): Entry['labels'] {
    return this.#read().labels
  }

  get fields(): Entry['fields'] {
    return this.#read().fields
  }

  #read(): Entry {
    this.#projected ??= this.#project(this.source)
    return this.#projected
  }
}

/** managedFields appear only on the underlying kind. */
export function projectBytes(view: View, bytes: Buffer): Buffer {
  const text = toJson(view.project(parseJson(textWithoutManagedFields(bytes)) as ApiObject))
  // `Buffer.from` would return a slice of Node's pool, and each cached object would keep 8 KiB of it alive.
  const projected = Buffer.allocUnsafeSlow(Buffer.byteLength(text))
  projected.write(text)
  return projected
}
