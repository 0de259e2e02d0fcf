/** `POST pods/NAME/binding`: assigns an unscheduled pod to a machine. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isRecord } from '../../../crds/kubernetes/shared/built-in.ts'
import { badRequest, StatusError } from '../../registry/errors.ts'
import { decodeBody, mediaTypeOf } from '../body.ts'
import { authorOf, type Call, objectRefOf } from '../call.ts'
import { SUCCESS } from '../handlers/write.ts'
import { parseWrite } from '../parameters.ts'
import { sendStatus } from '../reply.ts'

export async function bind(call: Call): Promise<void> {
  const { registry, request, query, guard, reply } = call
  const { value } = await decodeBody(request.body, mediaTypeOf(request.headers['content-type']), 'Binding')
  const target = isRecord(value) && isRecord(value.target) ? value.target : {}
  const machine = target.name
  if (typeof machine !== 'string' || machine === '') throw badRequest('target.name: Required value: the machine')
  const { dryRun } = parseWrite(query, 'CreateOptions')
  await registry.update(objectRefOf(call), (pod) => bound(pod, machine), undefined, {
    guard,
    dryRun,
    by: 'binding',
    author: authorOf(call),
  })
  sendStatus(reply, { ...SUCCESS, code: 201 })
}

function bound(pod: ApiObject, machine: string): ApiObject {
  const { nodeName } = pod.spec as { nodeName?: string }
  const refuse = (why: string) =>
    new StatusError(
      409,
      'Conflict',
      `Operation cannot be fulfilled on pods/binding "${pod.metadata.name}": pod ${pod.metadata.name} ${why}`,
    )
  if (pod.metadata.deletionTimestamp) throw refuse('is being deleted, cannot be assigned to a host')
  if (nodeName) throw refuse(`is already assigned to node "${nodeName}"`)
  return { ...pod, spec: { ...(pod.spec as object), nodeName: machine } }
}
