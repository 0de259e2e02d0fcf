/** The `authorizer` variable, with which an expression checks the permissions of the requesting user. */
import type { Environment } from '@marcbachmann/cel-js'
import { ANONYMOUS, AUTHENTICATED_GROUP, type Identity } from '../../../crds/access/identity.ts'
import type { Meter } from '../../apiextensions/schema/meter.ts'
import type { Attributes, Decision, ResourceAttributes } from '../../auth/authorize.ts'
import type { AdmissionRequest } from '../../registry/admission.ts'
import type { PluginContext } from './context.ts'
import { requestedKind, subresourceOf } from './matching.ts'

type Decider = PluginContext['authorizer']
type Subject = Partial<Omit<ResourceAttributes, 'path'>> & { readonly path?: string }

const CHECK_COST = 10_000

/** A check whose attributes are still being collected. */
class Check {
  readonly decider: Decider
  readonly identity: Identity
  readonly subject: Subject
  requestResource: Check | undefined

  constructor(decider: Decider, identity: Identity, subject: Subject) {
    this.decider = decider
    this.identity = identity
    this.subject = subject
  }

  with(subject: Subject): Check {
    return new Check(this.decider, this.identity, { ...this.subject, ...subject })
  }
}

class CheckResult {
  readonly decision: Decision

  constructor(decision: Decision) {
    this.decision = decision
  }
}

export function authorizerFor(decider: Decider, request: AdmissionRequest): unknown {
  const { group, plural } = requestedKind(request)
  const { namespace, name, author = ANONYMOUS } = request
  const root = new Check(decider, author, {})
  const subresource = subresourceOf(request) || undefined
  root.requestResource = root.with({ group, resource: plural, subresource, namespace, name })
  return root
}

export function registerAuthorizer(environment: Environment, meter: Meter): void {
  environment.registerType('Authorizer', { ctor: Check, fields: { requestResource: 'dyn' } })
  environment.registerType('Decision', { ctor: CheckResult, fields: {} })
  environment.registerVariable('authorizer', 'Authorizer')
  const add = <Receiver>(signature: string, run: (receiver: Receiver, ...texts: string[]) => unknown) =>
    environment.registerFunction(signature, run as never, { async: false })
  for (const field of ['path', 'group', 'resource', 'subresource', 'namespace', 'name'])
    add<Check>(`Authorizer.${field}(string): Authorizer`, (check, value) => check.with({ [field]: value }))
  // Selectors only narrow a request, and RBAC does not consider them.
  for (const selector of ['fieldSelector', 'labelSelector'])
    add<Check>(`Authorizer.${selector}(string): Authorizer`, (check) => check)
  add<Check>('Authorizer.serviceAccount(string, string): Authorizer', ({ decider }, namespace, name) => {
    const groups = ['system:serviceaccounts', `system:serviceaccounts:${namespace}`, AUTHENTICATED_GROUP]
    return new Check(decider, { user: `system:serviceaccount:${namespace}:${name}`, groups }, {})
  })
  add<Check>('Authorizer.check(string): Decision', ({ decider, identity, subject }, verb = '') => {
    meter.spend(CHECK_COST)
    const { path, group = '', resource = '', ...rest } = subject
    const attributes: Attributes = path === undefined ? { ...rest, verb, group, resource } : { verb, path }
    return new CheckResult(decider.decide(identity, attributes))
  })
  add<CheckResult>('Decision.allowed(): bool', ({ decision }) => decision.allowed)
  add<CheckResult>('Decision.reason(): string', ({ decision }) => decision.reason)
  // Decisions are computed from the watch cache and cannot fail.
  add('Decision.errored(): bool', () => false)
  add('Decision.error(): string', () => '')
}
