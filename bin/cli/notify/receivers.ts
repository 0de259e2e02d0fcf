/** Adds, tests and removes receivers. No error repeats an argument that may be a URL. */

import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { dnsLabel } from '../../../crds/kubernetes/shared/names.ts'
import * as receivers from '../../../crds/notification/receiver.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { collectionPath, objectPath, RECEIVERS, type ResourceType, SECRETS } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { readCaBundle } from '../client/ca-bundle.ts'
import { type Permission, requirePermissions } from '../client/permissions.ts'
import type { Session } from '../client/session.ts'

/** `caBundle` is the name of a file. */
type AddOptions = receivers.NotificationReceiver['spec'] & { readonly url?: string; readonly heartbeatUrl?: string }

const contentType = 'application/merge-patch+json'
/** An older server must reject the settings that it would ignore. */
const query = { fieldValidation: 'Strict' }
/** Long enough for another server to take over. */
const TEST_TIMEOUT_MS = 90_000

function pathOf(name: string): string {
  if (dnsLabel(name) === undefined) return objectPath(RECEIVERS, name)
  throw new Error('the name of a receiver has at most 63 lowercase letters, digits and hyphens, such as "chat"')
}

function encodeUrl(source: string, text: string): string {
  if (receivers.isWebhookUrl(text.trim())) return Buffer.from(text.trim()).toString('base64')
  throw new Error(`set ${source} to one URL that starts with https:// or http://`)
}

/** For a receiver, and the Secret with its URLs. */
function listPermissions(verb: string, name: string): Permission[] {
  return [
    { verb, group: RECEIVERS.group, resource: RECEIVERS.plural, name },
    { verb, resource: SECRETS.plural, ...receivers.urlSecretOf(name) },
  ]
}

export async function add({ api, io, out, signal }: Session, name: string, options: AddOptions): Promise<void> {
  const write = async (type: ResourceType, path: string, body: ApiObject, patch: object = body) =>
    (await api.request('PATCH', path, { body: patch, contentType, query, signal }).catch(ignoreApiError(404))) ??
    (await api.request('POST', collectionPath(type, body.metadata.namespace), { body, query, signal }))
  const { fleetName, weeklySummary } = options
  const { format, after, includeLogs = false, heartbeatUrl: heartbeat = io.env.FLOTILLA_HEARTBEAT_URL } = options
  const url = encodeUrl('--url or FLOTILLA_NOTIFY_URL', options.url ?? io.env.FLOTILLA_NOTIFY_URL ?? '')
  const data = { url, heartbeatUrl: heartbeat ? encodeUrl('--heartbeat-url or FLOTILLA_HEARTBEAT_URL', heartbeat) : '' }
  const { apiVersion, kind } = receivers.NotificationReceiver
  const path = pathOf(name)
  const caBundle = options.caBundle === undefined ? undefined : await readCaBundle(options.caBundle)
  await requirePermissions({ api, signal }, [...listPermissions('patch', name), ...listPermissions('create', name)])
  const receiver = {
    apiVersion,
    kind,
    metadata: { name },
    spec: { format, after, includeLogs, fleetName, weeklySummary, caBundle },
  }
  const settings = Object.entries(receiver.spec).map(([field, setting]) => [field, setting ?? null])
  const patch = { spec: Object.fromEntries(settings) }
  const { code, value } = await write(RECEIVERS, path, receiver, patch)
  const ownerReferences = [{ apiVersion, kind, name, uid: (value as ApiObject).metadata.uid ?? '' }]
  const metadata = { ...receivers.urlSecretOf(name), ownerReferences }
  const secret = { apiVersion: 'v1', kind: 'Secret', metadata, type: receivers.RECEIVER_SECRET_TYPE, data }
  await write(SECRETS, objectPath(SECRETS, metadata.name, metadata.namespace), secret)
  const result = `${code === 201 ? 'created' : 'replaced'}, ${heartbeat ? 'with' : 'without'} a heartbeat`
  await out.line(`notificationreceiver/${name} ${result}; to try it, run "flotilla notify test ${name}"`)
}

export async function test({ api, out, signal }: Session, name: string): Promise<void> {
  const status = { requestedTest: randomUUID() }
  await api.request('PATCH', `${pathOf(name)}/status`, { body: { status }, contentType, signal })
  for (const endMs = performance.now() + TEST_TIMEOUT_MS; performance.now() < endMs; await delay(250, 0, { signal })) {
    const { value } = await api.request('GET', pathOf(name), { signal })
    const { requestedTest, completedTest, conditions } = (value as receivers.NotificationReceiver).status ?? {}
    if (completedTest !== requestedTest) continue
    const ready = findCondition(conditions, 'Ready')
    if (ready?.status === 'False') throw new Error(`${ready.message}; check the URLs and the format of ${name}`)
    return await out.line(`notificationreceiver/${name} accepted a test message`)
  }
  throw new Error('no server has sent the test message; run "flotilla status" to check the control plane')
}

export async function remove({ api, out, signal }: Session, name: string): Promise<void> {
  const secret = receivers.urlSecretOf(name)
  const path = pathOf(name)
  await requirePermissions({ api, signal }, listPermissions('delete', name))
  await api.request('DELETE', path, { signal })
  await api.request('DELETE', objectPath(SECRETS, secret.name, secret.namespace), { signal }).catch(ignoreApiError(404))
  await out.line(`notificationreceiver/${name} deleted`)
}
