/** Stores the digests of a project's tags in a ConfigMap, which outlasts its workloads and is the same for all users. */

import { createHash } from 'node:crypto'
import * as z from 'zod'
import { normalizeReference } from '../../../crds/image/reference.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { CONFIG_MAPS, NAMESPACES } from '../../../lib/client/resources.ts'
import { Digest } from '../../../lib/domain/agent-api/image-pulls.ts'
import { workloadName } from '../../../lib/domain/compose/names.ts'
import { createObject, deleteObject, patchObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { isServiceWorkload } from '../deploy/state.ts'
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

const RECORD_NAME = 'flotilla-compose-images'
/** The pins of earlier tags are kept for a return to them, up to this number per service. */
const MAX_PINS_PER_SERVICE = 10

/** Newest first. A user who may not read them gets the digests from the workloads, and a warning when they are saved. */
export async function readPins({ api, signal }: Client, namespace: string): Promise<Pin[]> {
  const record = await readObject(api, CONFIG_MAPS, RECORD_NAME, { namespace, signal }).catch(ignoreApiError(403, 404))
  const entries = Object.values(record?.data ?? {})
  const pins = entries.flatMap((entry) => Pin.safeParse(tryParseObject(entry)).data ?? [])
  return pins.toSorted((a, b) => b.resolvedAtMs - a.resolvedAtMs)
}

/** Writes only the pins that differ from `recorded`, and so leaves a concurrent change of another one in place. */
export async function savePins(
  { api, signal }: Client,
  namespace: string,
  recorded: readonly Pin[],
  pins: readonly Pin[],
): Promise<void> {
  const changed = pins.filter((pin) => !recorded.includes(pin))
  if (changed.length === 0) return
  const data = Object.fromEntries(changed.map((pin) => [toKey(pin), JSON.stringify(pin)]))
  const expired = changed.flatMap(({ service }) =>
    recorded.filter((pin) => pin.service === service && !pins.includes(pin)).slice(MAX_PINS_PER_SERVICE),
  )
  const patch = { data: { ...Object.fromEntries(expired.map((pin) => [toKey(pin), null])), ...data } }
  const patched = await patchObject(api, CONFIG_MAPS, RECORD_NAME, { namespace, body: patch, signal }).catch(
    ignoreApiError(404),
  )
  if (patched) return

  // An object with an owner does not keep the revert of a first apply from removing the namespace.
  const { uid } = (await readObject(api, NAMESPACES, namespace, { signal })).metadata
  const ownerReferences = [{ apiVersion: 'v1', kind: NAMESPACES.kind, name: namespace, uid }]
  await createObject(
    api,
    CONFIG_MAPS,
    { metadata: { name: RECORD_NAME, ownerReferences }, data },
    { namespace, signal },
  )
}

/**
 * Records the digests of the manifests that a rollback returns to, so that the next apply does not deploy a rejected
 * image. That includes the services which a failed apply has not reached.
 */
export async function restorePins(client: Client, namespace: string, manifests: readonly ApiObject[]): Promise<void> {
  const recorded = await readPins(client, namespace)
  const workloads = manifests.filter((object) => isServiceWorkload({ object }))
  const references = new Map(workloads.map((workload) => [workload.metadata.name, mainContainer(workload)?.image]))
  const restored = recorded.map((pin) => {
    const [tagged = '', digest] = references.get(workloadName(pin.service))?.split('@') ?? []
    return digest && digest !== pin.digest && normalizeReference(tagged) === pin.image ? { ...pin, digest } : pin
  })
  await savePins(client, namespace, recorded, restored)
}

/** Takes back the renewals since `earlier` was read. The pin of a new tag stays, because its image may have written data. */
export async function revertPins(client: Client, namespace: string, earlier: readonly Pin[]): Promise<void> {
  if (earlier.length === 0) return
  const recorded = await readPins(client, namespace)
  const reverted = recorded.map(
    (pin) => earlier.find((each) => toKey(each) === toKey(pin) && each.digest !== pin.digest) ?? pin,
  )
  await savePins(client, namespace, recorded, reverted)
}

export async function deletePins({ api, signal }: Client, namespace: string): Promise<void> {
  await deleteObject(api, CONFIG_MAPS, RECORD_NAME, { namespace, signal }).catch(ignoreApiError(404))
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
