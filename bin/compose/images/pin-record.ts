/** Stores the digests of a project's tags in a ConfigMap, which outlasts its workloads and is the same for all users. */

import { createHash } from 'node:crypto'
import * as z from 'zod'
import { normalizeReference } from '../../../crds/image/reference.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { PinChanges } from '../../../crds/rollout/compose-plan.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { CONFIG_MAPS } from '../../../lib/client/resources.ts'
import { Digest } from '../../../lib/domain/agent-api/image-pulls.ts'
import { workloadName } from '../../../lib/domain/compose/names.ts'
import { deleteObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { PIN_RECORD } from '../../../lib/domain/operations/compose/records.ts'
import { isServiceWorkload } from '../../../lib/domain/operations/compose/state.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import type { ComposeProject } from '../schema.ts'
import { mainContainer } from './deployed-service.ts'

/** There is one per service, because services that release 0.4.0 deployed may run different images of one tag. */
const Pin = z.object({
  service: z.string(),
  /** Normalized. */
  image: z.string(),
  digest: Digest,
  resolvedAtMs: z.number(),
})
export type Pin = z.infer<typeof Pin>

/** The pins of earlier tags are kept for a return to them, up to this number per service. */
const MAX_PINS_PER_SERVICE = 10

/** Newest first. A user who may not read them gets the digests from the workloads, and a warning when they are saved. */
export async function readPins({ api, signal }: Client, namespace: string): Promise<Pin[]> {
  const record = await readObject(api, CONFIG_MAPS, PIN_RECORD, { namespace, signal }).catch(ignoreApiError(403, 404))
  const entries = Object.values(record?.data ?? {})
  const pins = entries.flatMap((entry) => Pin.safeParse(tryParseObject(entry)).data ?? [])
  return pins.toSorted((a, b) => b.resolvedAtMs - a.resolvedAtMs)
}

/** Has only the pins that differ from `recorded`. Pure. */
export function planPins(recorded: readonly Pin[], pins: readonly Pin[]): PinChanges {
  const changed = pins.filter((pin) => !recorded.includes(pin))
  const expired = changed.flatMap(({ service }) =>
    recorded.filter((pin) => pin.service === service && !pins.includes(pin)).slice(MAX_PINS_PER_SERVICE),
  )
  // A revert keeps the pin of a new tag, because its image may have written data.
  const renewed = recorded.filter((pin) =>
    changed.some((each) => toKey(each) === toKey(pin) && each.digest !== pin.digest),
  )
  const toEntries = (some: readonly Pin[]) => Object.fromEntries(some.map((pin) => [toKey(pin), JSON.stringify(pin)]))
  // A quota may forbid the record. The workloads have the digests too, but an outdated record would override them.
  const isOptional = recorded.length === 0
  return { set: toEntries(changed), remove: expired.map(toKey), previous: toEntries(renewed), isOptional }
}

/**
 * Returns to the digests of the manifests of a rollback, so that the next apply does not deploy a rejected image. That
 * includes the services which a failed apply has not reached. Pure.
 */
export function planRestoredPins(recorded: readonly Pin[], manifests: readonly ApiObject[]): PinChanges {
  const workloads = manifests.filter((object) => isServiceWorkload({ object }))
  const references = new Map(workloads.map((workload) => [workload.metadata.name, mainContainer(workload)?.image]))
  const restored = recorded.map((pin) => {
    const [tagged = '', digest] = references.get(workloadName(pin.service))?.split('@') ?? []
    return digest && digest !== pin.digest && normalizeReference(tagged) === pin.image ? { ...pin, digest } : pin
  })
  return planPins(recorded, restored)
}

export async function deletePins({ api, signal }: Client, namespace: string): Promise<void> {
  await deleteObject(api, CONFIG_MAPS, PIN_RECORD, { namespace, signal }).catch(ignoreApiError(404))
}

/** By service, `NAME:TAG@DIGEST` for the tag that its file names now. Pure. */
export function toPinnedReferences({ services }: ComposeProject, pins: readonly Pin[]): Map<string, string> {
  const current = pins.filter(({ service, image }) => normalizeReference(services[service]?.image ?? '') === image)
  return new Map(
    current.map(({ service, digest }) => [service, `${withTag(services[service]?.image ?? '')}@${digest}`]),
  )
}

/** Keeps the file's spelling of the registry, which an admission policy may require. */
function withTag(image: string): string {
  return image.lastIndexOf(':') > image.lastIndexOf('/') ? image : `${image}:latest`
}

function toKey({ service, image }: Pin): string {
  return createHash('sha256').update(`${service} ${image}`).digest('hex').slice(0, 16)
}
