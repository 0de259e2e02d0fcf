/** The fleet's ACME settings, read from the annotations of the IngressClass. Pure. */

import {
  ACME_CA_BUNDLE,
  ACME_CREDENTIALS_VERSION,
  ACME_DIRECTORY,
  ACME_EAB_KEY_ID,
  ACME_EMAIL,
} from '../../../crds/keys/ingress.ts'
import { isCaBundle } from '../../../crds/kind/ca-bundle.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'
import { splitPemCertificates } from '../../pki/certificates.ts'
import { readZones, type Zone } from './zones.ts'

export interface Settings {
  readonly directory: string
  readonly email: string | undefined
  /** PEM. Replaces the public roots for connections to the ACME server. */
  readonly caBundle: string | undefined
  readonly eabKeyId?: string | undefined
  readonly credentialsVersion?: string | undefined
  readonly zones: readonly Zone[]
}

/** Undefined while automatic certificates are off. */
export function readAcmeSettings({ annotations = {} }: Pick<Metadata, 'annotations'> = {}): Settings | undefined {
  const directory = annotations[ACME_DIRECTORY]
  if (!directory) return undefined
  return {
    directory,
    email: annotations[ACME_EMAIL] || undefined,
    caBundle: annotations[ACME_CA_BUNDLE] || undefined,
    eabKeyId: annotations[ACME_EAB_KEY_ID] || undefined,
    credentialsVersion: annotations[ACME_CREDENTIALS_VERSION],
    zones: readZones({ annotations }),
  }
}

/** Returns why the settings are unusable, or undefined if they are valid. */
export function checkSettings({ directory, email, caBundle }: Omit<Settings, 'zones'>): string | undefined {
  const url = URL.canParse(directory) ? new URL(directory) : undefined
  if (url?.protocol !== 'https:') return `the ACME directory ${JSON.stringify(directory)} is not an https:// URL`
  if (url.username || url.password) return 'the URL of the ACME directory must not contain a user name or password'
  if (email !== undefined && !/^[^\s@,?]{1,64}@[^\s@,?]{1,255}$/.test(email))
    return `${JSON.stringify(email)} is not an email address`
  if (caBundle !== undefined && !isCaBundle(splitPemCertificates(caBundle).join('\n')))
    return 'the CA bundle is not a list of PEM certificates'
  return undefined
}
