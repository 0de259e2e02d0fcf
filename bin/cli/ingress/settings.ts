/** `flotilla ingress`: the classes that Flotilla serves, and the proxies that it trusts. */

import { INGRESS_CONTROLLER, PROXY_PROTOCOL_FROM, TRUSTED_PROXIES } from '../../../crds/keys/ingress.ts'
import { checkSubdomain } from '../../../crds/kubernetes/shared/names.ts'
import { INGRESS_CLASSES } from '../../../lib/client/resources.ts'
import { NGINX_DEFAULTS } from '../../../lib/domain/ingress/annotations.ts'
import { CLASS_NAME, isOfOtherController } from '../../../lib/domain/ingress/class.ts'
import { parseRanges } from '../../../lib/domain/ingress/features/option.ts'
import { readFrontProxies } from '../../../lib/domain/ingress/proxies.ts'
import { createObject, patchObject, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { readBuiltInClass } from './objects.ts'

export async function addClass(session: Session, name: string): Promise<void> {
  const { api, out, signal } = session
  const invalid = checkSubdomain(name)
  if (invalid !== undefined) throw new Error(`"${name}" is not a valid class name: ${invalid}`)
  const existing = await readObjectIfExists(api, INGRESS_CLASSES, name, { signal })
  if (existing && isOfOtherController(existing))
    throw new Error(
      `IngressClass ${name} belongs to ${existing.spec?.controller}; uninstall that controller, run "kubectl delete ingressclass ${name}", and try again`,
    )
  if (existing) return await out.line(`Flotilla already serves the class ${name}.`)
  const isNginx = name.includes('nginx')
  const metadata = { name, ...(isNginx && { annotations: NGINX_DEFAULTS }) }
  await createObject(api, INGRESS_CLASSES, { metadata, spec: { controller: INGRESS_CONTROLLER } }, { signal })
  await out.line(`Flotilla now serves the class ${name}. To undo this, run "kubectl delete ingressclass ${name}".`)
  if (isNginx)
    await out.line('As in ingress-nginx, its hosts under spec.tls redirect to HTTPS and send HSTS by default.')
}

export interface TrustOptions extends OutputOptions {
  readonly forwardedHeaders?: string
  readonly proxyProtocol?: string
}

export async function trustProxies(session: Session, options: TrustOptions): Promise<void> {
  const { forwardedHeaders, proxyProtocol, output } = options
  const { api, out, signal } = session
  const annotations = {
    [TRUSTED_PROXIES]: toAnnotation(forwardedHeaders),
    [PROXY_PROTOCOL_FROM]: toAnnotation(proxyProtocol),
  }
  let builtIn = await readBuiltInClass(session)
  if (builtIn === undefined)
    throw new Error(`IngressClass ${CLASS_NAME} does not exist; check that the controllers are running`)
  if ((forwardedHeaders ?? proxyProtocol) !== undefined)
    builtIn = await patchObject(api, INGRESS_CLASSES, CLASS_NAME, { body: { metadata: { annotations } }, signal })
  const current = readFrontProxies(builtIn)
  if (output === 'json')
    await out.json({ forwardedHeaders: current.trusted ?? [], proxyProtocol: current.proxyProtocol ?? [] })
  else {
    await out.line(`X-Forwarded-* headers:  ${current.trusted?.join(', ') ?? 'none'}`)
    await out.line(`PROXY protocol:         ${current.proxyProtocol?.join(', ') ?? 'none'}`)
  }
}

/** In a merge patch, undefined keeps the annotation and null removes it. */
function toAnnotation(given: string | undefined): string | null | undefined {
  if (given === undefined || given === 'none') return given && null
  const items = given.split(/[\s,]/).filter((item) => item !== '')
  const invalid = items.length === 0 ? given : items.find((item) => parseRanges(item) === undefined)
  if (invalid !== undefined)
    throw new Error(`"${invalid}" is not an address or CIDR range, such as 10.0.0.0/8; pass "none" to trust no proxy`)
  return items.join(',')
}
