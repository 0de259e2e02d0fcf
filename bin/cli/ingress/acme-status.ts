/** `flotilla acme status`: the settings for automatic certificates, and the state of each certificate. */
import type { Secret } from '../../../crds/kubernetes/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { INGRESS_CLASSES, INGRESSES, SECRETS } from '../../../lib/client/resources.ts'
import { lastAttempt } from '../../../lib/domain/acme/attempts.ts'
import { planRequests } from '../../../lib/domain/acme/requests.ts'
import { readAcmeSettings, type Settings } from '../../../lib/domain/acme/settings.ts'
import { describeCertificate, FORBIDDEN, readCachedCertificate } from '../../../lib/domain/diagnosis/certificate.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { readIngressClasses } from '../../../lib/domain/operations/client/fleet-info.ts'
import { listObjects, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { hasPermission, permissionFor } from '../../../lib/domain/operations/client/permissions.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { readRouting } from './objects.ts'

export interface StatusOptions extends OutputOptions {
  readonly namespace?: string
}

interface CertificateState extends Pick<ReturnType<typeof describeCertificate>, 'tone' | 'description'> {
  readonly namespace: string
  readonly secret: string
  readonly hosts: readonly string[]
  /** Null until the Secret holds a certificate. */
  readonly expiresAt: Date | null
}

export async function showAcme(session: Session, options: StatusOptions): Promise<void> {
  const { api, out, signal } = session
  const isComplete = await hasPermission(session, permissionFor('list', INGRESS_CLASSES))
  const classes = isComplete
    ? (await listObjects(api, INGRESS_CLASSES, { signal })).items
    : await readIngressClasses(session)
  const settings = readAcmeSettings(classes.find(({ metadata }) => metadata.name === CLASS_NAME)?.metadata)
  if (settings === undefined) {
    if (options.output === 'json') return await out.json({ enabled: false, certificates: [] })
    return await out.line('Automatic certificates are disabled. Run "flotilla acme enable".')
  }
  if (!isComplete)
    out.note('the account and the details of DNS zones are not shown, because you may not list ingressclasses')
  const certificates = await readCertificates(session, options.namespace ?? (await chooseNamespace(session)), settings)
  const { directory, email, caBundle, eabKeyId } = settings
  if (options.output === 'json') {
    const zones = isComplete ? settings.zones : settings.zones.map(({ name, provider }) => ({ name, provider }))
    return await out.json({ enabled: true, directory, email, caBundle, eabKeyId, zones, certificates })
  }
  const details = isComplete ? describeDetails(settings) : settings.zones.map(({ name }) => `DNS zone:   ${name}`)
  for (const line of [`Directory:  ${directory}`, ...details]) await out.line(printable(line))
  for (const { namespace, secret, hosts, tone, description } of certificates)
    await out.line(`\n${namespace}/${secret} (${hosts.join(', ')})\n  ${out.paint(tone, printable(description))}`)
}

function describeDetails({ email, caBundle, eabKeyId, zones }: Settings): string[] {
  const lines = [
    `Email:      ${email ?? '<none>'}`,
    `Trusts:     ${caBundle === undefined ? 'the public root CAs' : 'the configured CA bundle'}`,
  ]
  if (eabKeyId) lines.push(`EAB key ID: ${eabKeyId}`)
  for (const { name, provider, server, namespaces } of zones)
    lines.push(`DNS zone:   ${name} (${`${provider} ${server}`.trim()}) for ${namespaces.join(', ')}`)
  return lines
}

/** Undefined stands for all namespaces. */
async function chooseNamespace(session: Session): Promise<string | undefined> {
  if (await hasPermission(session, permissionFor('list', INGRESSES))) return undefined
  const { namespace } = session.api
  session.out.note(`only the namespace ${namespace} is shown, because you may not list the ingresses of all namespaces`)
  return namespace
}

async function readCertificates(
  session: Session,
  scope: string | undefined,
  settings: Settings,
): Promise<CertificateState[]> {
  const { ingresses, classes } = await readRouting(session, scope)
  const certificates: CertificateState[] = []
  for (const { namespace, name, hosts } of planRequests(ingresses, classes).values()) {
    const secret = await readSecret(session, namespace, name)
    const neighbors = ingresses.filter(({ metadata }) => metadata.namespace === namespace)
    const attempt = lastAttempt(neighbors, name)
    const { tone, description } = describeCertificate({ hosts, secret, settings, attempt, now: new Date() })
    const expiresAt = secret === FORBIDDEN ? null : readExpiry(secret)
    certificates.push({ namespace, secret: name, hosts, expiresAt, tone, description })
  }
  return certificates
}

/** A forbidden Secret is described as not checked. */
async function readSecret(
  { api, signal }: Session,
  namespace: string,
  name: string,
): Promise<Secret | undefined | typeof FORBIDDEN> {
  try {
    return await readObjectIfExists(api, SECRETS, name, { namespace, signal })
  } catch (error) {
    if (isApiError(error, 403)) return FORBIDDEN
    throw error
  }
}

function readExpiry(secret: Secret | undefined): Date | null {
  const read = secret && readCachedCertificate(secret)
  return read && 'leaf' in read ? new Date(read.leaf.validTo) : null
}
