/** Adds, tests and removes receivers. No error repeats an argument that may be a URL. */

import { randomUUID } from 'node:crypto'
import { RECEIVER_SECRET_TYPE } from '../../../crds/keys/server.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { dnsLabel } from '../../../crds/kubernetes/shared/names.ts'
import * as receivers from '../../../crds/notification/receiver.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { RECEIVERS, type ResourceType, SECRETS } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { createObject, deleteObject, patchObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { type Permission, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { readCaBundle } from '../client/ca-bundle.ts'
import type { Session } from '../client/session.ts'

/** `caBundle` is the name of a file. */
type AddOptions = receivers.NotificationReceiver['spec'] & { readonly url?: string; readonly heartbeatUrl?: string }

/** An older server must reject the settings that it would ignore. */
const STRICT_QUERY = { fieldValidation: 'Strict' }
/** Long enough for another server to take over. */
const TEST_TIMEOUT_MS = 90_000

function checkName(name: string): void {
  if (dnsLabel(name) !== undefined)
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

async function patchOrCreate(
  { api, signal }: Session,
  type: ResourceType,
  object: ApiObject,
  patch: object = object,
): Promise<{ readonly stored: ApiObject; readonly isCreated: boolean }> {
  const { name, namespace } = object.metadata
  const options = { namespace, query: STRICT_QUERY, signal }
  const patched = await patchObject(api, type, name, { ...options, body: patch }).catch(ignoreApiError(404))
  if (patched) return { stored: patched, isCreated: false }
  return { stored: await createObject(api, type, object, options), isCreated: true }
}

export async function add(session: Session, name: string, options: AddOptions): Promise<void> {
  const { io, out } = session
  const { fleetName, weeklySummary } = options
  const { format, after, includeLogs = false, heartbeatUrl: heartbeat = io.env.FLOTILLA_HEARTBEAT_URL } = options
  const url = encodeUrl('--url or FLOTILLA_NOTIFY_URL', options.url ?? io.env.FLOTILLA_NOTIFY_URL ?? '')
  const data = { url, heartbeatUrl: heartbeat ? encodeUrl('--heartbeat-url or FLOTILLA_HEARTBEAT_URL', heartbeat) : '' }
  const { apiVersion, kind } = receivers.NotificationReceiver
  checkName(name)
  const caBundle = options.caBundle === undefined ? undefined : await readCaBundle(options.caBundle)
  await requirePermissions(session, [...listPermissions('patch', name), ...listPermissions('create', name)])
  const receiver = {
    apiVersion,
    kind,
    metadata: { name },
    spec: { format, after, includeLogs, fleetName, weeklySummary, caBundle },
  }
  const settings = Object.entries(receiver.spec).map(([field, setting]) => [field, setting ?? null])
  const patch = { spec: Object.fromEntries(settings) }
  const { stored, isCreated } = await patchOrCreate(session, RECEIVERS, receiver, patch)
  const ownerReferences = [{ apiVersion, kind, name, uid: stored.metadata.uid ?? '' }]
  const metadata = { ...receivers.urlSecretOf(name), ownerReferences }
  const secret = { apiVersion: 'v1', kind: 'Secret', metadata, type: RECEIVER_SECRET_TYPE, data }
  await patchOrCreate(session, SECRETS, secret)
  const result = `${isCreated ? 'created' : 'replaced'}, ${heartbeat ? 'with' : 'without'} a heartbeat`
  await out.line(`notificationreceiver/${name} ${result}; to try it, run "flotilla notify test ${name}"`)
}

export async function test(session: Session, name: string): Promise<void> {
  const { api, out, signal } = session
  checkName(name)
  const body = { status: { requestedTest: randomUUID() } }
  await patchObject(api, RECEIVERS, name, { subresource: 'status', body, signal })
  const { conditions } = await follow(session, {
    subject: 'the test message',
    read: () => readObject(api, RECEIVERS, name, { signal }),
    check: ({ status = {} }) => (status.completedTest === status.requestedTest ? status : undefined),
    timeoutMs: TEST_TIMEOUT_MS,
    onTimeout: () => {
      throw new Error('no server has sent the test message; run "flotilla status" to check the control plane')
    },
  })
  const ready = findCondition(conditions, 'Ready')
  if (ready?.status === 'False') throw new Error(`${ready.message}; check the URLs and the format of ${name}`)
  await out.line(`notificationreceiver/${name} accepted a test message`)
}

export async function remove({ api, out, signal }: Session, name: string): Promise<void> {
  const secret = receivers.urlSecretOf(name)
  checkName(name)
  await requirePermissions({ api, signal }, listPermissions('delete', name))
  await deleteObject(api, RECEIVERS, name, { signal })
  await deleteObject(api, SECRETS, secret.name, { namespace: secret.namespace, signal }).catch(ignoreApiError(404))
  await out.line(`notificationreceiver/${name} deleted`)
}
