/** `flotilla acme`: edits and shows the settings for automatic certificates. */
import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { Secret } from '../../../crds/kubernetes/index.ts'
import { lastAttempt } from '../../../lib/acme/attempts.ts'
import { CREDENTIALS, EAB_KEY, parseToken } from '../../../lib/acme/credentials.ts'
import { planRequests } from '../../../lib/acme/requests.ts'
import { checkSettings, readAcmeSettings, type Settings } from '../../../lib/acme/settings.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { collectionPath, INGRESS_CLASSES, INGRESSES, objectPath, SECRETS } from '../../../lib/client/resources.ts'
import { describeCertificate, readCachedCertificate } from '../../../lib/diagnosis/certificate.ts'
import { decodeText } from '../../../lib/encoding/text-encoding.ts'
import { readResponseBody } from '../../../lib/http/response-body.ts'
import {
  ACME_CA_BUNDLE,
  ACME_CREDENTIALS_VERSION,
  ACME_DIRECTORY,
  ACME_EAB_KEY_ID,
  ACME_EMAIL,
  ACME_THUMBPRINT,
} from '../../../lib/ingress/acme.ts'
import { CLASS_NAME, type Ingress, type IngressClass } from '../../../lib/ingress/class.ts'
import { splitPemCertificates } from '../../../lib/pki/certificates.ts'
import type { Session } from '../client/session.ts'
import { describeFileError } from '../terminal/failure.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { printable } from '../terminal/output.ts'
import { findObject, listAll } from './objects.ts'

export interface EnableOptions {
  readonly directory: string
  readonly email?: string
  readonly caBundle?: string
  readonly eabKeyId?: string
  readonly eabKeyFile?: string
}

const MAX_KEY_BYTES = 8_192
const MERGE_PATCH = 'application/merge-patch+json'

export async function enableAcme(session: Session, options: EnableOptions): Promise<void> {
  const { directory, email, caBundle: file, eabKeyId, eabKeyFile } = options
  if (!eabKeyId !== !eabKeyFile) throw new Error('specify both --eab-key-id and --eab-key-file')
  const caBundle = file === undefined ? undefined : await readBundle(file)
  const invalid = checkSettings({ directory, email, caBundle })
  if (invalid !== undefined) throw new Error(invalid)
  const eabKey = eabKeyFile && (await readKeyFile(session, eabKeyFile, parseToken))
  const version = eabKey ? await storeCredential(session, EAB_KEY, eabKey.trim()) : {}
  await annotate(session, {
    ...version,
    [ACME_DIRECTORY]: directory,
    [ACME_EMAIL]: email ?? null,
    [ACME_CA_BUNDLE]: caBundle ?? null,
    [ACME_EAB_KEY_ID]: eabKeyId ?? null,
  })
  await session.out.line(`Automatic certificates are enabled, from ${directory}.`)
  await session.out.line('Each TLS host of an Ingress whose Secret is missing gets one. Run "flotilla acme status".')
}

/** Keeps only the certificates, because every machine can read the result and the file may also hold a key. */
async function readBundle(file: string): Promise<string> {
  try {
    return splitPemCertificates(await readFile(file, 'utf8')).join('')
  } catch (cause) {
    throw new Error(`cannot read the CA bundle ${file}: ${describeFileError(cause)}`, { cause })
  }
}

/** Returns the text of a file, or of standard input for `-`, if `parse` accepts it. */
export async function readKeyFile({ io }: Session, file: string, parse: (text: string) => unknown): Promise<string> {
  try {
    const tooLarge = () => new Error('it is too large for a key')
    const bytes = await readResponseBody(file === '-' ? io.stdin : createReadStream(file), MAX_KEY_BYTES, tooLarge)
    // The error of `decodeText` would quote invalid UTF-8.
    const text = bytes.includes(0) ? decodeText(bytes) : new TextDecoder().decode(bytes)
    parse(text)
    return text
  } catch (cause) {
    // The name is not repeated, because a user may have passed the key itself.
    throw new Error(`cannot read the key file: ${describeFileError(cause)}`)
  }
}

/** Sets or removes an entry. Returns the annotation that makes the controller notice the change. */
export async function storeCredential(
  session: Session,
  entry: string,
  value: string | undefined,
): Promise<Record<string, string>> {
  const { api, signal } = session
  const { name, namespace } = CREDENTIALS
  if (!(await findObject(session, SECRETS, name, namespace)))
    await api.request('POST', collectionPath(SECRETS, namespace), { body: { metadata: CREDENTIALS }, signal })
  const body = { data: { [entry]: value === undefined ? null : Buffer.from(value).toString('base64') } }
  await api.request('PATCH', objectPath(SECRETS, name, namespace), { contentType: MERGE_PATCH, body, signal })
  const stored = await findObject<Secret>(session, SECRETS, name, namespace)
  return { [ACME_CREDENTIALS_VERSION]: stored?.metadata.resourceVersion ?? '' }
}

export async function disableAcme(session: Session): Promise<void> {
  const keys = [ACME_DIRECTORY, ACME_EMAIL, ACME_CA_BUNDLE, ACME_EAB_KEY_ID, ACME_THUMBPRINT]
  await annotate(session, Object.fromEntries(keys.map((key) => [key, null])))
  await session.out.line('Automatic certificates are disabled. Existing ones stay in use, but are not renewed.')
}

export async function annotate(
  { api, signal }: Session,
  annotations: Record<string, string | null>,
  resourceVersion?: string,
): Promise<void> {
  const call = { contentType: MERGE_PATCH, body: { metadata: { annotations, resourceVersion } }, signal }
  try {
    await api.request('PATCH', objectPath(INGRESS_CLASSES, CLASS_NAME), call)
  } catch (cause) {
    if (!isApiError(cause, 404)) throw cause
    throw new Error(`IngressClass ${CLASS_NAME} does not exist; check that the controllers are running`, { cause })
  }
}

export async function showAcme(session: Session, { output }: OutputOptions): Promise<void> {
  const { out } = session
  const classes = await listAll<IngressClass>(session, INGRESS_CLASSES)
  const settings = readAcmeSettings(classes.find(({ metadata }) => metadata.name === CLASS_NAME)?.metadata)
  if (settings === undefined) {
    if (output === 'json') return await out.json({ enabled: false, certificates: [] })
    return await out.line('Automatic certificates are disabled. Run "flotilla acme enable".')
  }
  const { directory, email, caBundle, eabKeyId, zones } = settings
  if (output === 'json') {
    const certificates = await readCertificates(session, classes, settings)
    return await out.json({ enabled: true, directory, email, caBundle, eabKeyId, zones, certificates })
  }
  await out.line(printable(`Directory:  ${directory}`))
  await out.line(printable(`Email:      ${email ?? '<none>'}`))
  await out.line(`Trusts:     ${caBundle === undefined ? 'the public root CAs' : 'the configured CA bundle'}`)
  if (eabKeyId) await out.line(printable(`EAB key ID: ${eabKeyId}`))
  for (const { name, provider, server, namespaces } of zones)
    await out.line(printable(`DNS zone:   ${name} (${`${provider} ${server}`.trim()}) for ${namespaces.join(', ')}`))
  for (const { namespace, secret, hosts, tone, description } of await readCertificates(session, classes, settings))
    await out.line(`\n${namespace}/${secret} (${hosts.join(', ')})\n  ${out.paint(tone, printable(description))}`)
}

interface CertificateState extends Pick<ReturnType<typeof describeCertificate>, 'tone' | 'description'> {
  readonly namespace: string
  readonly secret: string
  readonly hosts: readonly string[]
  /** Null until the Secret holds a certificate. */
  readonly expiresAt: Date | null
}

async function readCertificates(
  session: Session,
  classes: readonly IngressClass[],
  settings: Settings,
): Promise<CertificateState[]> {
  const ingresses = await listAll<Ingress>(session, INGRESSES)
  const certificates: CertificateState[] = []
  for (const { namespace, name, hosts } of planRequests(ingresses, classes).values()) {
    const secret = await findObject<Secret>(session, SECRETS, name, namespace)
    const neighbors = ingresses.filter(({ metadata }) => metadata.namespace === namespace)
    const attempt = lastAttempt(neighbors, name)
    const { tone, description } = describeCertificate({ hosts, secret, settings, attempt, now: new Date() })
    certificates.push({ namespace, secret: name, hosts, expiresAt: readExpiry(secret), tone, description })
  }
  return certificates
}

function readExpiry(secret: Secret | undefined): Date | null {
  const read = secret && readCachedCertificate(secret)
  return read && 'leaf' in read ? new Date(read.leaf.validTo) : null
}
