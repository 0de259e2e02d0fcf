/** `flotilla acme`: edits the settings for automatic certificates. */
import { createReadStream } from 'node:fs'
import {
  ACME_CA_BUNDLE,
  ACME_CREDENTIALS_VERSION,
  ACME_DIRECTORY,
  ACME_EAB_KEY_ID,
  ACME_EMAIL,
  ACME_THUMBPRINT,
} from '../../../crds/keys/ingress.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { INGRESS_CLASSES, SECRETS } from '../../../lib/client/resources.ts'
import { CREDENTIALS, EAB_KEY, parseToken } from '../../../lib/domain/acme/credentials.ts'
import { checkSettings } from '../../../lib/domain/acme/settings.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { createObject, patchObject, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { decodeText } from '../../../lib/encoding/text-encoding.ts'
import { readResponseBody } from '../../../lib/http/response-body.ts'
import { readCaBundle } from '../client/ca-bundle.ts'
import type { Session } from '../client/session.ts'
import { describeFileError } from '../terminal/failure.ts'

export interface EnableOptions {
  readonly directory: string
  readonly email?: string
  readonly caBundle?: string
  readonly eabKeyId?: string
  readonly eabKeyFile?: string
}

const MAX_KEY_BYTES = 8_192

export async function enableAcme(session: Session, options: EnableOptions): Promise<void> {
  const { directory, email, caBundle: file, eabKeyId, eabKeyFile } = options
  if (!eabKeyId !== !eabKeyFile) throw new Error('specify both --eab-key-id and --eab-key-file')
  const caBundle = file === undefined ? undefined : await readCaBundle(file)
  const invalid = checkSettings({ directory, email, caBundle })
  if (invalid !== undefined) throw new Error(invalid)
  const eabKey = eabKeyFile && (await readKeyFile(session, eabKeyFile, parseToken))
  if (eabKey) await requireCredentialPermissions(session)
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

/** A key is stored in a Secret, and the settings that use it on the IngressClass. */
export async function requireCredentialPermissions(session: Session): Promise<void> {
  await requirePermissions(session, [
    permissionFor('patch', INGRESS_CLASSES, { name: CLASS_NAME }),
    ...['get', 'create', 'patch'].map((verb) => permissionFor(verb, SECRETS, CREDENTIALS)),
  ])
}

/** Sets or removes an entry. Returns the annotation that makes the controller notice the change. */
export async function storeCredential(
  { api, signal }: Session,
  entry: string,
  value: string | undefined,
): Promise<Record<string, string>> {
  const { name, namespace } = CREDENTIALS
  if (!(await readObjectIfExists(api, SECRETS, name, { namespace, signal })))
    await createObject(api, SECRETS, { metadata: CREDENTIALS }, { signal })
  const body = { data: { [entry]: value === undefined ? null : Buffer.from(value).toString('base64') } }
  await patchObject(api, SECRETS, name, { namespace, body, signal })
  const stored = await readObjectIfExists(api, SECRETS, name, { namespace, signal })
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
  const body = { metadata: { annotations, resourceVersion } }
  try {
    await patchObject(api, INGRESS_CLASSES, CLASS_NAME, { body, signal })
  } catch (cause) {
    if (!isApiError(cause, 404)) throw cause
    throw new Error(`IngressClass ${CLASS_NAME} does not exist; check that the controllers are running`, { cause })
  }
}
