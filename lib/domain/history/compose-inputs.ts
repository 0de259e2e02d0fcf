/** Compares the variables and files of two versions of a Compose service, which are stored in generated Secrets. */
import { hash } from 'node:crypto'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { type Json, recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { sameJson } from '../../encoding/same-json.ts'

export type FindSecret = (name: string) => Readonly<ApiObject> | undefined

/** A list is empty if a Secret cannot be read. */
export interface ChangedInputs {
  readonly variables: readonly string[]
  /** Their paths in the container. */
  readonly files: readonly string[]
  /** Whether the mounts differ in more than the files. */
  readonly hasOtherMountChanges: boolean
}

/** By name, a value that changes with the content. Undefined if a Secret cannot be read. */
type Fingerprints = ReadonlyMap<string, unknown> | undefined
type ReadSecret = (name: unknown) => Fingerprints

/** These bound the server's work for a workload that refers to many large values. */
const MAX_SECRETS = 16
const MAX_UNHASHED_LENGTH = 256
const MAX_PATH_LENGTH = 256

export function compareInputs(before: ApiObject, after: ApiObject, findSecret: FindSecret): ChangedInputs {
  const read = createReader(findSecret)
  const [oldPod, newPod] = [podOf(before), podOf(after)]
  return {
    variables: listChanged(readVariables(oldPod, read), readVariables(newPod, read)),
    files: listChanged(readFiles(oldPod, newPod, read), readFiles(newPod, oldPod, read)),
    hasOtherMountChanges: !sameJson(mountsOf(oldPod), mountsOf(newPod)),
  }
}

function podOf({ spec }: ApiObject): Json {
  return recordAt(recordAt(spec, 'template'), 'spec') ?? {}
}

function listInContainer(pod: Json, field: string): Json[] {
  return recordsAt(recordsAt(pod, 'containers')[0], field)
}

function mountsOf(pod: Json): Json[] {
  return [...listInContainer(pod, 'volumeMounts'), ...recordsAt(pod, 'volumes').filter(({ secret }) => !secret)]
}

function createReader(findSecret: FindSecret): ReadSecret {
  const secrets = new Map<unknown, Fingerprints>()
  return (name) => {
    if (typeof name === 'string' && !secrets.has(name) && secrets.size < MAX_SECRETS) {
      const secret = findSecret(name)
      const entries = Object.entries(recordAt(secret, 'data') ?? {})
      secrets.set(name, secret && new Map(entries.map(([key, value]) => [key, fingerprint(String(value))])))
    }
    return secrets.get(name)
  }
}

function fingerprint(value: string): string {
  return value.length > MAX_UNHASHED_LENGTH ? hash('sha256', value) : value
}

function readVariables(pod: Json, read: ReadSecret): Fingerprints {
  const [source, ...others] = listInContainer(pod, 'envFrom')
  const imported = source ? read(recordAt(source, 'secretRef')?.name) : []
  if (imported === undefined || others.length > 0) return undefined
  const variables = new Map<string, unknown>(imported)
  for (const variable of listInContainer(pod, 'env')) {
    const reference = recordAt(variable.valueFrom, 'secretKeyRef')
    const value = reference ? read(reference.name)?.get(String(reference.key)) : JSON.stringify(variable)
    if (value === undefined) return undefined
    variables.set(String(variable.name), value)
  }
  return variables
}

/** Skips the volumes that `otherPod` has too. */
function readFiles(pod: Json, otherPod: Json, read: ReadSecret): Fingerprints {
  const mounts = new Map(listInContainer(pod, 'volumeMounts').map((mount) => [mount.name, mount]))
  const otherSources = new Map(recordsAt(otherPod, 'volumes').map(({ name, secret }) => [name, secret]))
  const files = new Map<string, string>()
  for (const volume of recordsAt(pod, 'volumes')) {
    const source = recordAt(volume, 'secret')
    const { mountPath, subPath } = mounts.get(volume.name) ?? {}
    if (!source || sameJson(source, otherSources.get(volume.name))) continue
    const contents = read(source.secretName)
    if (!contents || typeof subPath !== 'string' || String(mountPath).length > MAX_PATH_LENGTH) return undefined
    for (const { key, path, mode } of recordsAt(source, 'items'))
      files.set(`${mountPath}${String(path).slice(subPath.length)}`, `${mode} ${contents.get(String(key))}`)
  }
  return files
}

function listChanged(before: Fingerprints, after: Fingerprints): string[] {
  if (!before || !after) return []
  const names = new Set([...before.keys(), ...after.keys()])
  return [...names].filter((name) => before.get(name) !== after.get(name)).sort()
}
