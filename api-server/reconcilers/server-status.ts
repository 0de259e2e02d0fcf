/** The version, disk space and certificates of a server. Servers that share a store publish them on their Leases. */
import { X509Certificate } from 'node:crypto'
import { readFile, statfs } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import type { ServerStatus } from '../../lib/server-api/server-status.ts'
import packageFile from '../../package.json' with { type: 'json' }

/** The CA, and the certificates that every server keeps renewed. */
const CERTIFICATE_FILES = ['ca.crt', 'server.crt', 'api-server.crt', 'controllers.crt', 'admin.crt']
const RELEASE = { version: packageFile.version, canDenyLegacyClients: true }
const PUBLISHED_FOR_MS = 30_000

/** Never rejects: omits what cannot be read. */
export async function readServerStatus(dataDir: string): Promise<ServerStatus> {
  const space = await statfs(dataDir).catch(() => undefined)
  const certificates = await Promise.all(CERTIFICATE_FILES.map((file) => readValidity(dataDir, file).catch(() => [])))
  return {
    name: hostname(),
    ...RELEASE,
    disk: space && { path: dataDir, freeBytes: space.bavail * space.bsize, totalBytes: space.blocks * space.bsize },
    certificates: certificates.flat(),
  }
}

async function readValidity(dataDir: string, file: string): Promise<ServerStatus['certificates']> {
  const { validFrom, validTo } = new X509Certificate(await readFile(join(dataDir, 'pki', file)))
  return [{ file, validFrom: new Date(validFrom).toISOString(), validTo: new Date(validTo).toISOString() }]
}

/** Returns a function that gives the annotation's value. It refreshes in the background, so a slow disk delays no renewal. */
export function createStatusAnnotation(dataDir: string): () => string {
  let value = JSON.stringify({ name: hostname(), ...RELEASE, certificates: [] })
  let dueMs = 0
  return () => {
    if (performance.now() >= dueMs) {
      dueMs = performance.now() + PUBLISHED_FOR_MS
      void readServerStatus(dataDir).then(({ certificates, ...status }) => {
        // The Lease is rewritten every few seconds, so it carries only the certificate that expires first.
        const first = certificates.toSorted((a, b) => a.validTo.localeCompare(b.validTo)).slice(0, 1)
        value = JSON.stringify({ ...status, certificates: first })
      })
    }
    return value
  }
}
