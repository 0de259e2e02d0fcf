/** Stamps each pod template with a hash, which tells a service's current pods from its earlier ones. Pure. */

import { createHash } from 'node:crypto'
import { CONFIG_HASH } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { filterKeys, specOf } from '../../../lib/domain/history/content.ts'
import { podTemplate } from '../../../lib/domain/operations/compose/state.ts'
import { canonicalJson } from '../../../lib/encoding/json.ts'
import type { MappedService } from '../mapping/result.ts'

const HASH_LENGTH = 16

/**
 * The hash also covers the dependencies with `restart: true`. Their update thus rolls the service out, even if the
 * apply is interrupted in between, and a revert takes that back like any other change.
 */
export function withConfigHashes(services: readonly MappedService[]): MappedService[] {
  const ownHashes = new Map(services.map(({ name, workload }) => [name, hashWorkload(workload)]))
  return services.map((service) => {
    const triggers = service.dependsOn.filter(({ restart }) => restart).map((dependency) => dependency.service)
    const hashes = [service.name, ...triggers.toSorted()].map((name) => ownHashes.get(name))
    return { ...service, workload: withTemplateAnnotation(service.workload, CONFIG_HASH, hash(hashes)) }
  })
}

export function readConfigHash(workload: ApiObject): string | undefined {
  return readTemplateAnnotation(workload, CONFIG_HASH)
}

export function readTemplateAnnotation(workload: ApiObject, key: string): string | undefined {
  const annotations = recordAt(recordAt(podTemplate(workload), 'metadata'), 'annotations')
  return annotations?.[key] as string | undefined
}

/** Scaling restarts no pod, but any other change to a Job needs a new one. */
function hashWorkload(workload: ApiObject): string {
  return hash([
    workload.kind,
    workload.kind === 'Job' ? { ...specOf(workload), completions: 1, parallelism: 1 } : podTemplate(workload),
  ])
}

function hash(value: unknown): string {
  return createHash('sha256').update(canonicalJson(value)).digest('hex').slice(0, HASH_LENGTH)
}

/** An undefined value removes the annotation. */
export function withTemplateAnnotation(workload: ApiObject, key: string, value: string | undefined): ApiObject {
  const template = podTemplate(workload)
  const { annotations: _annotations, ...rest } = recordAt(template, 'metadata') ?? {}
  const others = filterKeys(recordAt(template.metadata, 'annotations'), (each) => each !== key)
  const annotations = value === undefined ? others : { ...others, [key]: value }
  const metadata = { ...rest, ...(annotations && { annotations }) }
  return { ...workload, spec: { ...specOf(workload), template: { ...template, metadata } } }
}
