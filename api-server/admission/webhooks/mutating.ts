/**
 * Mutating admission webhooks, which are called one after another. If any changes the object, the built-in plugins run
 * again, followed by each webhook with `reinvocationPolicy: IfNeeded` that has not seen the current object.
 */
import { isDeepStrictEqual } from 'node:util'
import { CONTROLLERS_USER } from '../../../crds/access/identity.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { MutatingWebhookConfiguration } from '../../../crds/kubernetes/admission.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { parseJson, toJson } from '../../../lib/encoding/json.ts'
import type { WebhookClient } from '../../backends/webhook-client.ts'
import type { AdmissionPlugin, AdmissionRequest, AdmissionTarget } from '../../registry/admission.ts'
import { jsonPatch } from '../../registry/patch/json.ts'
import { decode } from '../../registry/validate.ts'
import type { PluginContext } from '../dynamic/context.ts'
import { applyPatchedObject, isMutable } from '../dynamic/review.ts'
import { type Webhook, Webhooks } from './webhook.ts'

interface FirstRound {
  readonly isChanged: boolean
  /** The object as each called webhook left it. */
  readonly results: ReadonlyMap<Webhook, ApiObject>
}

export function mutatingWebhooks(context: PluginContext, client: WebhookClient): AdmissionPlugin {
  const webhooks = new Webhooks(context, client, MutatingWebhookConfiguration)
  const firstRounds = new WeakMap<AdmissionRequest, FirstRound>()

  /** Returns the resulting object, or undefined if the webhook does not apply. Does not modify `object`. */
  const invoke = async (webhook: Webhook, object: ApiObject | undefined, request: AdmissionRequest) => {
    const invocation = await webhooks.select(webhook, object, request)
    if (invocation === undefined) return undefined
    const mutated = await webhooks.call(invocation, request, async ({ patch }) => {
      const operations = patch ? parseJson(Buffer.from(patch, 'base64').toString()) : null
      if (operations === null || isDeepStrictEqual(operations, [])) return undefined
      if (object === undefined || !isMutable(request))
        return void request.warn(
          `the patch from webhook "${webhook.name}" was ignored: this request cannot be modified`,
        )
      const patched = jsonPatch(parseJson(toJson(invocation.review.object)), operations)
      return await applyPatchedObject(context.registry, invocation.requestKind, { object, patched }, request)
    })
    if (mutated === undefined || request.prepare === undefined) return object
    return decode(request.kind, await request.prepare(mutated), 'Ignore').object
  }

  const mutate = async (input: ApiObject, request: AdmissionRequest) => {
    const first = firstRounds.get(request)
    const original = withDefaults(input, request)
    let object = original
    const results = new Map<Webhook, ApiObject>()
    const pending = first ? [...first.results.keys()].filter(isReinvocable) : await webhooks.list()
    for (const webhook of pending) {
      if (isDeepStrictEqual(first?.results.get(webhook), object)) continue
      const result = await invoke(webhook, object, request)
      if (result) results.set(webhook, result)
      object = result ?? object
    }
    const isChanged = object !== original && !isDeepStrictEqual(object, original)
    firstRounds.set(request, { isChanged, results })
    if (!isChanged) return
    for (const field of Object.keys(input)) delete input[field]
    Object.assign(input, structuredClone(object))
  }

  return {
    seesAllRequests: true,
    isRemote: true,
    handles: (_, target) => webhooks.mayApplyTo(target) && !isDerivedUnit(target),
    mutate,
    needsReinvocation: (request) => firstRounds.get(request)?.isChanged === true,
    validateDelete: async (_, request) => {
      for (const webhook of await webhooks.list()) await invoke(webhook, undefined, request)
    },
  }
}

/** The controllers keep an instance equal to its parent, which was already mutated, and would undo any further change. */
function isDerivedUnit({ kind, options }: AdmissionTarget): boolean {
  return kind.key === Unit.key && options.author?.user === CONTROLLERS_USER
}

function isReinvocable({ reinvocationPolicy }: Webhook): boolean {
  return reinvocationPolicy === 'IfNeeded'
}

/** Reports the client's unknown fields now, because those that a webhook adds are dropped silently. */
function withDefaults(input: ApiObject, { kind, part, options, warn }: AdmissionRequest): ApiObject {
  if (part === 'payload') return input
  const { object, warnings } = decode(kind, input, options.fieldValidation)
  for (const warning of warnings) warn(warning)
  return object
}
