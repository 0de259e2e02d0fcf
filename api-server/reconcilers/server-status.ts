/** The version, disk space and certificates of a server. Servers that share a store publish them on their Leases. */

import { X509Certificate } from 'node:crypto'
import { readFile, statfs } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import type { CertificateStatus, ServerStatus } from '../../lib/domain/server-api/server-status.ts'
import { parseCertificates, renewalDueMs } from '../../lib/pki/certificates.ts'
import packageFile from '../../package.json' with { type: 'json' }
import type { EtcdTls } from '../store/etcd/endpoint.ts'

/** The options of a server that determine its certificates. */
export interface StatusSource {
  readonly dataDir: string
  /** Set if the server manages an etcd member. */
  readonly controlPlane?: object | undefined
  readonly etcd?: { readonly tls?: EtcdTls | undefined } | undefined
  readonly etcdV2?: { readonly tls?: { readonly cert: string; readonly ca?: string | undefined } }
}

/** The CAs, and the certificates that every server keeps renewed. */
const SERVER_FILES = ['ca.crt', 'old-ca.crt', 'server.crt', 'api-server.crt', 'controllers.crt', 'admin.crt']
const MANAGED_ETCD_FILES = ['etcd-server.crt', 'etcd-peer.crt', 'etcd-client.crt']
const RELEASE = { version: packageFile.version, canDenyLegacyClients: true, hasTimeline: true }
const PUBLISHED_FOR_MS = 30_000

/** Never rejects: omits what cannot be read. */
export async function readServerStatus(source: StatusSource): Promise<ServerStatus> {
  const { dataDir, controlPlane } = source
  const space = await statfs(dataDir).catch(() => undefined)
  const files = controlPlane ? [...SERVER_FILES, ...MANAGED_ETCD_FILES] : SERVER_FILES
  const certificates = await Promise.all(files.map((file) => readValidity(dataDir, file).catch(() => [])))
  return {
    name: hostname(),
    ...RELEASE,
    disk: space && { path: dataDir, freeBytes: space.bavail * space.bsize, totalBytes: space.blocks * space.bsize },
    certificates: [...certificates.flat(), ...listProvidedCertificates(source)],
  }
}

async function readValidity(dataDir: string, file: string): Promise<CertificateStatus> {
  return toStatus(file, new X509Certificate(await readFile(join(dataDir, 'pki', file))))
}

/** Reports the certificates in use, which can be older than their files. */
function listProvidedCertificates({ controlPlane, etcd, etcdV2 }: StatusSource): CertificateStatus[] {
  const externalEtcd = controlPlane ? undefined : etcd?.tls
  const parse = (pem: string | Uint8Array = ''): X509Certificate[] => parseCertificates(Buffer.from(pem).toString())
  const latestFirst = (a: X509Certificate, b: X509Certificate): number => Date.parse(b.validTo) - Date.parse(a.validTo)
  const byFlag = {
    '--legacy-tls-cert': parse(etcdV2?.tls?.cert),
    '--legacy-tls-ca': parse(etcdV2?.tls?.ca).sort(latestFirst),
    '--etcd-cert': parse(externalEtcd?.certificate),
    '--etcd-ca': parse(externalEtcd?.ca).sort(latestFirst),
  }
  return Object.entries(byFlag).flatMap(([flag, [first]]) =>
    first ? { ...toStatus(flag, first), isProvided: true } : [],
  )
}

function toStatus(file: string, { validFrom, validTo }: X509Certificate): CertificateStatus {
  return { file, validFrom: new Date(validFrom).toISOString(), validTo: new Date(validTo).toISOString() }
}

/** Returns a function that gives the annotation's value. It refreshes in the background, so a slow disk delays no renewal. */
export function createStatusAnnotation(source: StatusSource): () => string {
  let value = JSON.stringify({ name: hostname(), ...RELEASE, certificates: [] })
  let readAtMs = Number.NEGATIVE_INFINITY
  return () => {
    // By the wall clock, so that a step of it also ends the wait.
    if (Math.abs(Date.now() - readAtMs) >= PUBLISHED_FOR_MS) {
      readAtMs = Date.now()
      void readServerStatus(source).then(({ certificates, ...status }) => {
        // The Lease is rewritten every few seconds, so of the server's own it carries only the one that expires first.
        const own = certificates.filter(({ isProvided }) => !isProvided)
        const first = own.sort((a, b) => a.validTo.localeCompare(b.validTo)).slice(0, 1)
        const provided = certificates.filter(({ isProvided }) => isProvided)
        value = JSON.stringify({ ...status, certificates: [...first, ...provided] })
        // After a suspend, an expired certificate is renewed within seconds, and must not be reported for longer.
        if (first.some((certificate) => renewalDueMs(certificate) <= Date.now())) readAtMs = Number.NEGATIVE_INFINITY
      })
    }
    return value
  }
}
