import * as z from 'zod'
import type { ApiObject, ObjectOf, Violation } from '../kind/kind.ts'
import { StringMap } from '../kind/metadata.ts'
import { isRecord } from '../kind/record.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE, countKeys } from './shared/columns.ts'
import {
  checkBase64,
  checkDataKeys,
  checkImmutable,
  checkSize,
  dataSizeBytes,
  removeLineBreaks,
} from './shared/data.ts'

export const Secret = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'Secret',
  plural: 'secrets',
  scope: 'Namespaced',
  description: 'Sensitive data for units and pods, such as passwords, keys and tokens.',
  selectableFields: ['type'],
  fields: () => ({
    data: StringMap.optional().describe('Base64-encoded values by key.'),
    stringData: StringMap.optional().describe('Text values by key. Write-only: they are merged into data.'),
    type: z.string().optional().describe('Type of the Secret, which determines the required keys.'),
    immutable: z.boolean().optional().describe('If true, the data cannot be changed.'),
  }),
  columns: [
    { name: 'Type', type: 'string', jsonPath: '.type', description: 'Type of the Secret.' },
    {
      name: 'Data',
      type: 'string',
      jsonPath: '.data',
      description: 'Number of keys.',
      cell: (object) => countKeys(object, 'data'),
    },
    AGE,
  ],
  applyDefaults: (object) => {
    moveStrings(object)
    if (!object.type) object.type = 'Opaque'
  },
  check: (object, previous) => [
    ...checkBase64(object, 'data'),
    ...checkDataKeys(object, ['data']),
    ...checkSize(dataSizeBytes(object, 'data', 'base64'), ['data']),
    ...checkImmutable(object, previous, ['data']),
    ...checkSameType(object, previous),
    ...checkTypesKeys(object),
  ],
})
export type Secret = ObjectOf<typeof Secret>

/** `stringData` overrides `data`. Values that are not strings are left for the schema to reject. */
function moveStrings(object: ApiObject): void {
  const { data, stringData } = object
  removeLineBreaks(data)
  if (!isRecord(stringData) || !Object.values(stringData).every((value) => typeof value === 'string')) return
  const encoded = Object.entries(stringData).map(([key, value]) => [key, Buffer.from(String(value)).toString('base64')])
  delete object.stringData
  if (encoded.length > 0) object.data = { ...(isRecord(data) ? data : {}), ...Object.fromEntries(encoded) }
}

function checkSameType(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  return previous === undefined || previous.type === object.type
    ? []
    : [{ path: ['type'], message: 'field is immutable' }]
}

const NEEDED_KEYS: Readonly<Record<string, readonly string[]>> = {
  'kubernetes.io/dockercfg': ['.dockercfg'],
  'kubernetes.io/dockerconfigjson': ['.dockerconfigjson'],
  'kubernetes.io/ssh-auth': ['ssh-privatekey'],
  'kubernetes.io/tls': ['tls.crt', 'tls.key'],
}
const JSON_KEYS = new Set(['.dockercfg', '.dockerconfigjson'])
const ACCOUNT = 'kubernetes.io/service-account.name'

/** Checks the keys that each well-known type requires. */
function checkTypesKeys(object: ApiObject): Violation[] {
  const data = (object.data ?? {}) as Record<string, string>
  const required = (key: string): Violation => ({ path: [`data[${key}]`], message: '', reason: 'FieldValueRequired' })
  if (object.type === 'kubernetes.io/basic-auth')
    return 'username' in data || 'password' in data ? [] : [required('%username'), required('%password')]
  if (object.type === 'kubernetes.io/service-account-token' && !object.metadata.annotations?.[ACCOUNT])
    return [{ path: [`metadata.annotations[${ACCOUNT}]`], message: '', reason: 'FieldValueRequired' }]
  return (NEEDED_KEYS[String(object.type)] ?? []).flatMap((key) => {
    if (!Object.hasOwn(data, key)) return [required(key)]
    return JSON_KEYS.has(key) && !isJson(data[key])
      ? [{ path: [`data[${key}]`], value: '<secret contents redacted>', message: 'invalid JSON' }]
      : []
  })
}

function isJson(base64: string | undefined): boolean {
  try {
    JSON.parse(Buffer.from(base64 ?? '', 'base64').toString())
    return true
  } catch {
    return false // only the syntax is checked
  }
}
