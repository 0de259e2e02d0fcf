/**
 * Reads messages.json, which test/tools/protobuf-messages.ts generates. It lists the messages of each apiVersion, and
 * for each message its fields as `number:name:type`:
 *
 * - The name is the JSON name. It is empty for an embedded message, whose fields belong to the parent in JSON.
 * - The type starts with `[]` for a list and with `{}` for a map. A message of another apiVersion is qualified with it.
 * - A trailing `!` marks a field whose zero value Go also writes in JSON.
 */
import tables from './messages.json' with { type: 'json' }

export interface Field {
  readonly number: number
  readonly name: string
  /** A protobuf scalar type or a key of `MESSAGES`. */
  readonly type: string
  readonly collection: 'list' | 'map' | undefined
  readonly keepsZero: boolean
}

const COLLECTIONS: Readonly<Record<string, Field['collection']>> = { '[]': 'list', '{}': 'map' }

function parseField(text: string, apiVersion: string, siblings: object): Field {
  const [number, name = '', notation = ''] = text.split(':')
  const collection = COLLECTIONS[notation.slice(0, 2)]
  const keepsZero = notation.endsWith('!')
  const bare = notation.slice(collection ? 2 : 0, keepsZero ? -1 : undefined)
  const type = Object.hasOwn(siblings, bare) ? `${apiVersion}.${bare}` : bare
  return { number: Number(number), name, type, collection, keepsZero }
}

/** The fields of each message, by a name such as `apps/v1.Deployment`. */
export const MESSAGES: ReadonlyMap<string, readonly Field[]> = new Map(
  Object.entries<Record<string, string>>(tables).flatMap(([apiVersion, messages]) =>
    Object.entries(messages).map(([name, fields]) => [
      `${apiVersion}.${name}`,
      fields === '' ? [] : fields.split(' ').map((field) => parseField(field, apiVersion, messages)),
    ]),
  ),
)
