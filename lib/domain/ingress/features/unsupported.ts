/** Classifies the annotations that no feature implements, by what ignoring them would risk. Pure. */
import { listOf, NGINX } from './option.ts'

/** Matches the annotation prefixes of ingress controllers. */
const CONTROLLER_PREFIX =
  /ingress|nginx|traefik|haproxy|konghq|contour|apisix|getambassador|zalando|pomerium|citrix|caddy|higress|ngrok|bunkerweb|f5\.com|gke\.io|voyager/
/** Matches the names of annotations that restrict access, or that hold configuration which may. */
const RESTRICTING_NAME =
  /auth|allow-?list|white-?list|deny|black-?list|block|source-range|cidr|snippet|middleware|plugin|filter|predicate|security|waf|protect|jwt|oidc|polic(?:y|ies)|allowed[-_](?:users|groups|domains|idp)|tls\.options|client-c(?:a|ert)|verify-client|mtls|config-(?:backend|frontend)/
const HARMLESS_NAME = /cors|(?:ssl|tls|affinity|cookie|retry|balanc\w{1,3})-policy/
/** Matches the names of annotations that change where requests go. */
const ROUTING_NAME =
  /rewrite|strip|redirect|canary|mirror|passthrough|alias|regex|vhost|app-root|hash-by|weights|routes|pathmatcher|path-?prefix|rule[.-]type|request-modifier|^(?:actions|conditions)\./
const NOT_ROUTING_NAME =
  /(?:ssl|https)-?redirect|redirect-(?:to-https|http-to|entry|permanent)|-redirects$|-log$|-body$/

/** Settings of ingress-nginx that describe what the proxy does anyway, or that tune buffers which it does not have. */
const WITHOUT_EFFECT =
  /^(?:(?:proxy(?:-request)?-buffering|enable-global-auth|service-upstream|session-cookie-change-on-failure|preserve-trailing-slash|proxy-buffers-number|proxy-busy-buffers-size|proxy-max-temp-file-size|client-body-buffer-size)=|(?:proxy-http-version=1\.1|connection-proxy-header=(?:keep-alive|upgrade)|affinity-mode=persistent|satisfy=all|proxy-ssl-verify=off|ssl-passthrough=false)$)/

function wouldRestrictAccess(name: string, value: string): boolean {
  if (name.endsWith('allow-http')) return value === 'false'
  if (name.endsWith('entrypoints')) return listOf(value).some((entry) => entry !== 'web' && entry !== 'websecure')
  if (name === 'scheme') return value === 'internal'
  return value !== '' && value !== 'false' && RESTRICTING_NAME.test(name) && !HARMLESS_NAME.test(name)
}

function isOfController(key: string): boolean {
  const slash = key.indexOf('/')
  return /^(kubernetes\.io\/ingress|traefik)\./.test(key) || (slash > 0 && CONTROLLER_PREFIX.test(key.slice(0, slash)))
}

/** Undefined if the annotation needs no warning. `paths` are those of the Ingress. */
export function riskOf(
  key: string,
  value: string,
  paths: readonly string[],
): 'access' | 'routing' | 'none' | undefined {
  const name = key.slice(key.indexOf('/') + 1).toLowerCase()
  if (!isOfController(key) || (key.startsWith(NGINX) && WITHOUT_EFFECT.test(`${name}=${value.toLowerCase()}`)))
    return undefined
  if (name === 'rewrite-target' && paths.every((path) => path === value)) return undefined
  if (wouldRestrictAccess(name, value)) return 'access'
  return !['', 'false', 'off'].includes(value) && ROUTING_NAME.test(name) && !NOT_ROUTING_NAME.test(name)
    ? 'routing'
    : 'none'
}
