/**
 * The equivalent of Kubernetes' node authorizer. A machine can read a ConfigMap, Secret or PersistentVolumeClaim only
 * while a Unit or Pod that is assigned to it or runs on it references that object, and can request tokens for its pods'
 * ServiceAccounts. Its backups, transfers, restore tests and copies grant access in the same way. Mirrors grant nothing,
 * because machines create them. An authorized watch is not rechecked.
 */

import { type Identity, machineOf } from '../../crds/access/identity.ts'
import { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME, REPOSITORY_SECRET } from '../../crds/backup/backup-repository.ts'
import { RestoreTest } from '../../crds/backup/restore-test.ts'
import { isFinished, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import { VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { isTestFinished } from '../../lib/domain/backups/restore-test-history.ts'
import { podSources } from '../../lib/domain/workloads/pod-sources.ts'
import { type Attributes, ownsUnit } from './authorize.ts'
import { IngressSecrets } from './ingress-secrets.ts'
import { referencedSecrets, SOURCES_NAMESPACE, type UnitWithSources } from './unit-sources.ts'

const READ = new Set(['get', 'list', 'watch'])
const REPOSITORY_REFERENCES = [
  `${REPOSITORY_SECRET.namespace}/secrets/${REPOSITORY_SECRET.name}`,
  referenceTo(BackupRepository, { name: REPOSITORY_NAME }),
]

export interface PodWithSources {
  readonly metadata: {
    readonly name?: string
    readonly namespace?: string
    readonly annotations?: Record<string, string>
  }
  readonly spec?: { readonly nodeName?: string; readonly serviceAccountName?: string }
}

type WorkloadPlacement = Pick<UnitWithSources, 'spec' | 'status'> & { readonly isUnit?: true }

export class MachineSources {
  readonly ingressSecrets = new IngressSecrets()
  /** Maps `NAMESPACE/RESOURCE/NAME` to the placement of each workload that references it, by workload key. */
  readonly #consumers = new Map<string, Map<string, WorkloadPlacement>>()
  readonly #references = new Map<string, readonly string[]>()

  put(key: string, unit: UnitWithSources): void {
    const { metadata = {}, spec, status } = unit
    const where: WorkloadPlacement = {
      isUnit: true,
      spec: spec?.machineName === undefined ? {} : { machineName: spec.machineName },
      status: status?.machineName === undefined ? {} : { machineName: status.machineName },
    }
    this.#setReferences(key, isMirror({ metadata }) ? [] : namedByUnit(unit), where)
  }

  /** Pod and Unit keys cannot collide, because Units have no namespace. */
  putPod(key: string, { metadata, spec = {} }: PodWithSources): void {
    this.remove(key)
    if (spec.nodeName === undefined || isMirror({ metadata })) return
    const named = [...namedByPod(spec, metadata.name), `serviceaccounts/token/${spec.serviceAccountName || 'default'}`]
    const inNamespace = named.map((one) => `${metadata.namespace}/${one}`)
    this.#setReferences(key, inNamespace, { spec: { machineName: spec.nodeName } })
  }

  /** Here and below, `key` must include the kind. */
  putBackup(key: string, backup: Readonly<VolumeBackup>): void {
    const { metadata, status = {} } = backup
    const members = status.group?.backupNames ?? [metadata.name]
    const named = members.map((name) => referenceTo(VolumeBackup, { ...metadata, name }))
    if (!isFinished(backup)) {
      named.push(...REPOSITORY_REFERENCES)
      if (status.policyName) named.push(referenceTo(BackupPolicy, { name: status.policyName }))
    }
    this.#assign(key, named, status.machineName)
  }

  putTransfer(key: string, { metadata, spec, status }: Readonly<VolumeTransfer>): void {
    const named = [referenceTo(VolumeTransfer, metadata)]
    if (spec.backupName && status?.phase === 'Copying')
      named.push(...REPOSITORY_REFERENCES, referenceTo(VolumeBackup, { ...metadata, name: spec.backupName }))
    this.#assign(key, named, status?.machineName)
  }

  putCopy(key: string, { metadata, spec }: Readonly<DataCopy>): void {
    this.#assign(key, [referenceTo(DataCopy, metadata)], spec.machineName)
  }

  /** While a machine runs a test, it can read the repository and the objects of the test's pod, but gets no token. */
  putRestoreTest(key: string, test: Readonly<RestoreTest>): void {
    const { machineName, pod } = test.status ?? {}
    const podInputs = namedByPod(pod?.spec).map((one) => `${test.metadata.namespace}/${one}`)
    const inputs = isTestFinished(test) ? [] : [...REPOSITORY_REFERENCES, ...podInputs]
    this.#assign(key, [referenceTo(RestoreTest, test.metadata), ...inputs], machineName)
  }

  remove(key: string): void {
    for (const source of this.#references.get(key) ?? []) {
      const consumers = this.#consumers.get(source)
      consumers?.delete(key)
      if (consumers?.size === 0) this.#consumers.delete(source)
    }
    this.#references.delete(key)
  }

  /** Whether a machine requests a single object that one of its workloads, or its ingress proxy, references. */
  allows(identity: Identity, attributes: Attributes): boolean {
    if (attributes.path !== undefined || machineOf(identity) === undefined) return false
    const { verb, group, resource, subresource, namespace = '', name } = attributes
    const isToken = resource === 'serviceaccounts' && subresource === 'token' && verb === 'create'
    if (!name || !(isToken || (READ.has(verb) && !subresource))) return false
    const qualified = group === '' ? resource : `${resource}.${group}`
    const consumers = this.#consumers.get(`${namespace}/${qualified}/${isToken ? 'token/' : ''}${name}`)
    if (consumers && [...consumers.values()].some((holders) => ownsUnit(identity, holders))) return true
    return qualified === 'secrets' && this.ingressSecrets.has(namespace, name)
  }

  /** Whether any Unit, placed or not, references this ConfigMap or Secret. */
  isUsedByUnit(resource: 'configmaps' | 'secrets', name: string): boolean {
    for (const { isUnit } of this.#consumers.get(`${SOURCES_NAMESPACE}/${resource}/${name}`)?.values() ?? [])
      if (isUnit) return true
    return false
  }

  #assign(key: string, named: readonly string[], machineName: string | undefined): void {
    if (machineName === undefined) this.remove(key)
    else this.#setReferences(key, named, { spec: { machineName } })
  }

  #setReferences(key: string, named: readonly string[], where: WorkloadPlacement): void {
    this.remove(key)
    if (named.length === 0) return
    this.#references.set(key, named)
    for (const source of named) {
      const consumers = this.#consumers.get(source) ?? new Map<string, WorkloadPlacement>()
      this.#consumers.set(source, consumers.set(key, where))
    }
  }
}

function referenceTo(
  { plural, group }: Pick<Kind, 'plural' | 'group'>,
  { namespace = '', name }: { readonly namespace?: string | undefined; readonly name: string },
): string {
  return `${namespace}/${plural}.${group}/${name}`
}

function namedByPod(spec: unknown, podName?: string): string[] {
  const { configMaps, secrets, claims } = podSources(spec, podName)
  return [
    ...configMaps.map((name) => `configmaps/${name}`),
    ...secrets.map((name) => `secrets/${name}`),
    ...claims.map((name) => `persistentvolumeclaims/${name}`),
  ]
}

function namedByUnit(unit: UnitWithSources): string[] {
  const configMaps = (unit.spec?.environment ?? []).flatMap(({ configMapKeyRef: ref }) => ref?.name ?? [])
  const all = [
    ...configMaps.map((name) => `configmaps/${name}`),
    ...referencedSecrets(unit).map((name) => `secrets/${name}`),
  ]
  return [...new Set(all)].map((one) => `${SOURCES_NAMESPACE}/${one}`)
}
