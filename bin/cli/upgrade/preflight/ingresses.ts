/** The rules for the Ingresses of the built-in controller, which release 0.2.0 introduced. Pure. */
import { INGRESS_PREFIX } from '../../../../crds/keys/ingress.ts'
import { OPTION_KEYS } from '../../../../lib/domain/ingress/annotations.ts'
import type { Ingress } from '../../../../lib/domain/ingress/class.ts'
import { NGINX } from '../../../../lib/domain/ingress/features/option.ts'
import { isSnippetKey } from '../../../../lib/domain/ingress/features/snippets.ts'
import {
  type IngressVerdict,
  isHandledByBuiltInController,
  planIngresses,
} from '../../../../lib/domain/ingress/plan.ts'
import { defineRule, type Fleet, type Rule } from './rule.ts'

const since = '0.2.0'
const reads = ['ingresses', 'ingressClasses'] as const

const OWN_NAMES_OF_0_2 = [
  ...['https-redirect', 'max-body-size', 'connect-timeout', 'read-timeout', 'send-timeout', 'backend-protocol'],
  ...['basic-auth-realm', 'basic-auth-secret', 'allow-source-ranges', 'deny-source-ranges', 'share-hosts-with'],
]
const NGINX_NAMES_OF_0_2 = [
  ...['ssl-redirect', 'force-ssl-redirect', 'proxy-body-size', 'backend-protocol'],
  ...['proxy-connect-timeout', 'proxy-read-timeout', 'proxy-send-timeout'],
  ...['auth-realm', 'auth-secret', 'auth-secret-type', 'auth-type'],
  ...['allowlist-source-range', 'whitelist-source-range', 'denylist-source-range'],
]
/** The annotations that release 0.2.0 already implemented. */
const KEYS_OF_0_2: ReadonlySet<string> = new Set([
  ...OWN_NAMES_OF_0_2.map((name) => `${INGRESS_PREFIX}${name}`),
  ...NGINX_NAMES_OF_0_2.map((name) => `${NGINX}${name}`),
])

export const INGRESS_RULES: readonly Rule[] = [
  defineRule({
    before: '0.3.0',
    since,
    reads,
    find: (fleet) => findIngresses(fleet, (verdict) => hasProblem(verdict, 'RoutingNotSupported')),
    subject: 'Ingresses with an unsupported annotation that affects routing',
    advice: 'they begin to answer 503; remove the annotation before the upgrade',
  }),
  defineRule({
    before: '0.3.0',
    since,
    reads,
    find: (fleet) =>
      findIngresses(fleet, ({ ingress }) =>
        listKeys(ingress).some((key) => OPTION_KEYS.has(key) && !KEYS_OF_0_2.has(key)),
      ),
    subject: 'Ingresses with annotations that were ignored',
    advice: 'rewrites, redirects, rate limits and others begin to apply; remove those that must not before the upgrade',
  }),
  defineRule({
    before: '0.4.0',
    since,
    reads,
    find: (fleet) =>
      findIngresses(fleet, ({ ingress, state }) => state === 'Served' && listKeys(ingress).some(isSnippetKey)),
    subject: 'Ingresses that answer 503 only because of a harmless snippet',
    advice: 'they begin to be served; delete those that must stay unreachable before the upgrade',
  }),
  defineRule({
    before: '0.5.0',
    since,
    reads,
    find: (fleet) => findIngresses(fleet, (verdict) => hasProblem(verdict, 'HostTaken')),
    subject: 'Ingresses for a host that another namespace owns',
    advice: 'they would get the host if its owner released it; delete them, or remove that host from them',
  }),
]

function findIngresses(
  { ingresses, ingressClasses }: Pick<Fleet, (typeof reads)[number]>,
  isAffected: (verdict: IngressVerdict) => boolean,
): Ingress[] {
  const { verdicts } = planIngresses(ingresses, ingressClasses)
  const handled = [...verdicts.values()].filter(isHandledByBuiltInController)
  return handled.filter(isAffected).map(({ ingress }) => ingress)
}

function hasProblem({ problems }: IngressVerdict, wanted: string): boolean {
  return problems.some(({ reason }) => reason === wanted)
}

function listKeys({ metadata }: Ingress): string[] {
  return Object.keys(metadata.annotations ?? {})
}
