/** Signs LoadedImages, so that a machine can return one to a restored server, but cannot invent or change one. */
import { createHmac, type KeyObject, timingSafeEqual } from 'node:crypto'
import { RECEIPT } from '../../crds/keys/images.ts'
import { type ImageRecord, loadRevision, toImageRecord } from '../../lib/domain/images/recovery.ts'
import { derivedBytes } from '../../lib/pki/derived-key.ts'

const PURPOSE = 'flotilla image receipts'
const KEY_BYTES = 32

export function issueReceipt(record: ImageRecord, revision: number, key: KeyObject): string {
  const { metadata, spec } = toImageRecord(record)
  const { [RECEIPT]: _receipt, ...annotations } = metadata.annotations ?? {}
  const content = [revision, metadata.name, ...[metadata.labels ?? {}, annotations, spec].map(listSortedFields)]
  const secret = derivedBytes(key.export({ type: 'pkcs8', format: 'pem' }).toString(), PURPOSE, KEY_BYTES)
  const signature = createHmac('sha256', secret).update(JSON.stringify(content)).digest('base64url')
  return `${revision}.${signature}`
}

export function hasValidReceipt(record: ImageRecord, keys: readonly KeyObject[]): boolean {
  const actual = Buffer.from(record.metadata.annotations?.[RECEIPT] ?? '')
  return keys.some((key) => {
    const expected = Buffer.from(issueReceipt(record, loadRevision(record), key))
    return actual.length === expected.length && timingSafeEqual(actual, expected)
  })
}

function listSortedFields(fields: object): [string, unknown][] {
  const defined = Object.entries(fields).filter(([, value]) => value !== undefined)
  return defined.toSorted(([a], [b]) => (a < b ? -1 : 1))
}
