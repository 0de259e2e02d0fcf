/** Validating admission webhooks, which are called in parallel. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { ValidatingWebhookConfiguration } from '../../../crds/kubernetes/admission.ts'
import type { WebhookClient } from '../../backends/webhook-client.ts'
import type { AdmissionPlugin, AdmissionRequest } from '../../registry/admission.ts'
import type { PluginContext } from '../dynamic/context.ts'
import { Webhooks } from './webhook.ts'

export function validatingWebhooks(context: PluginContext, client: WebhookClient): AdmissionPlugin {
  const webhooks = new Webhooks(context, client, ValidatingWebhookConfiguration)
  const validate = async (object: ApiObject | undefined, request: AdmissionRequest) => {
    const calls = (await webhooks.list()).map(async (webhook) => {
      const invocation = await webhooks.select(webhook, object, request)
      if (invocation === undefined) return
      await webhooks.call(invocation, request, ({ patch }) => {
        if (patch) request.warn(`the patch from validating webhook "${webhook.name}" was ignored`)
      })
    })
    await Promise.all(calls)
  }
  return {
    seesAllRequests: true,
    isRemote: true,
    handles: (_, target) => webhooks.mayApplyTo(target),
    validate,
    validateDelete: (_, request) => validate(undefined, request),
  }
}
