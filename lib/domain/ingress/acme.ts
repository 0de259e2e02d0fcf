/**
 * What the ACME controller, the agents and the CLI share about automatic certificates. Pure.
 *
 * The settings are annotations of the IngressClass, which only cluster administrators can write. The controller adds
 * the thumbprint of its account key, with which any machine can answer an HTTP-01 challenge without further state.
 */
import { createHash } from 'node:crypto'
import { isIP } from 'node:net'
import { ACME_DIRECTORY, ACME_THUMBPRINT, ISSUED_HASH } from '../../../crds/keys/ingress.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'

export const CHALLENGE_PATH = '/.well-known/acme-challenge/'

interface Annotated {
  readonly metadata: Pick<Metadata, 'annotations'>
}

interface TlsEntry {
  readonly hosts?: readonly string[] | undefined
  readonly secretName?: string | undefined
}

export interface TlsIngress extends Annotated {
  readonly spec?: { readonly tls?: readonly TlsEntry[] | undefined } | undefined
}

export interface TlsSecret extends Annotated {
  readonly data?: Readonly<Record<string, string>> | undefined
}

/** Undefined while automatic certificates are off. The result is safe to embed in a proxy's configuration. */
export function challengeThumbprint(ingressClass: Annotated | undefined): string | undefined {
  const { [ACME_DIRECTORY]: directory, [ACME_THUMBPRINT]: thumbprint = '' } = ingressClass?.metadata.annotations ?? {}
  return directory && /^[\w-]{43}$/.test(thumbprint) ? thumbprint : undefined
}

/** The TLS hosts whose challenges Flotilla answers, provided that the Ingress serves them. */
export function challengeHosts(ingress: TlsIngress, secretOf: (name: string) => TlsSecret | undefined): string[] {
  if (usesCertManager(ingress)) return []
  return (ingress.spec?.tls ?? []).flatMap(({ hosts = [], secretName }) => {
    if (!secretName) return []
    const secret = secretOf(secretName)
    return secret === undefined || isIssuedByFlotilla(secret) ? hosts.filter(supportsHttpChallenge) : []
  })
}

/** HTTP-01 cannot validate a wildcard. */
export function supportsHttpChallenge(host: string): boolean {
  return host !== '' && !host.includes('*') && isIP(host) === 0
}

export function usesCertManager(object: Annotated): boolean {
  return certManagerAnnotations(object).length > 0
}

function certManagerAnnotations({ metadata: { annotations = {} } }: Annotated): string[] {
  return Object.keys(annotations).filter((key) => {
    if (key === 'kubernetes.io/tls-acme') return annotations[key] === 'true'
    const [domain = ''] = key.split('/')
    return `.${domain}`.endsWith('.cert-manager.io') || domain === 'certmanager.k8s.io'
  })
}

/** The next step for an Ingress that uses cert-manager in a fleet that does not have it. */
export function describeCertManagerFix(ingress: { readonly metadata: Metadata }): string {
  const { name, namespace } = ingress.metadata
  const removals = certManagerAnnotations(ingress).map((key) => `${key}-`)
  return `install cert-manager, or use Flotilla's certificates ("flotilla acme enable") and run: kubectl annotate ingress ${name} -n ${namespace} ${removals.join(' ')}`
}

/** False once a user or cert-manager has replaced the certificate, even if the annotation remains. */
export function isIssuedByFlotilla(secret: TlsSecret): boolean {
  const hash = secret.metadata.annotations?.[ISSUED_HASH]
  return hash !== undefined && hash === certificateHash(secret.data?.['tls.crt'] ?? '') && !usesCertManager(secret)
}

export function certificateHash(base64: string): string {
  return createHash('sha256').update(Buffer.from(base64, 'base64')).digest('hex')
}
