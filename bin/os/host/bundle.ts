/** Builds example releases: a CA, a signing certificate and small RAUC bundles. */
import { X509Certificate } from 'node:crypto'
import { mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { runOrThrow } from '../../../lib/os/command.ts'
import { syncDirectory, syncFileSystem } from '../../../lib/os/durable-file.ts'
import {
  CA_DAYS,
  CA_RENEWAL_DAYS,
  expiresWithin,
  generatePrivateKey,
  publicKeyOf,
  readPair,
  signCaCertificate,
  signLeaf,
  UNIX_EPOCH_MS,
  validity,
  writeCertificate,
  writeKey,
} from '../../../lib/pki/certificates.ts'

const TOOL_TIMEOUT_MS = 60_000

/** A signer's files. Machines must trust `authority.crt`. */
export interface Signer {
  readonly authority: string
  readonly certificateFile: string
  readonly keyFile: string
  readonly authorityFile: string
}

/** Loads the signer in a directory, creating or renewing it if needed. `name` appears in the subjects of new certificates. */
export async function openSigner(directory: string, name = 'Flotilla releases'): Promise<Signer> {
  await renewSigner(directory, name)
  const [kept, signer] = await Promise.all([readPair(directory, 'authority'), readPair(directory, 'signer')])
  const authority = kept && signer ? kept.certificate : await newSigner(directory, name)
  const file = (base: string) => resolve(directory, base)
  const files = {
    certificateFile: file('signer.crt'),
    keyFile: file('signer.key'),
    authorityFile: file('authority.crt'),
  }
  return { authority, ...files }
}

async function newSigner(directory: string, name: string): Promise<string> {
  await mkdir(directory, { recursive: true })
  const [authorityKey, signerKey] = await Promise.all([generatePrivateKey(), generatePrivateKey()])
  await Promise.all([writeKey(directory, 'authority', authorityKey), writeKey(directory, 'signer', signerKey)])
  return certifySigner(directory, { name, authorityKey, signerKey })
}

/**
 * Renews both certificates if one is due. Keys and subjects stay, so a machine with the previous CA certificate accepts
 * the new signer. Does nothing without the CA's key, or for a CA that was created elsewhere.
 */
export async function renewSigner(directory: string, name: string): Promise<boolean> {
  const [authority, signer] = await Promise.all([readPair(directory, 'authority'), readPair(directory, 'signer')])
  if (authority === undefined || signer === undefined) return false
  const ca = new X509Certificate(authority.certificate)
  const leaf = new X509Certificate(signer.certificate)
  if (ca.subject !== `CN=${name} CA` || !leaf.verify(ca.publicKey)) return false
  if (![ca, leaf].some((certificate) => expiresWithin(certificate, CA_RENEWAL_DAYS, Date.now()))) return false
  await certifySigner(directory, { name, authorityKey: authority.key, signerKey: signer.key }, UNIX_EPOCH_MS)
  return true
}

interface SignerKeys {
  readonly name: string
  readonly authorityKey: string
  readonly signerKey: string
}

/** Writes both certificates, and returns that of the CA. */
async function certifySigner(
  directory: string,
  { name, authorityKey, signerKey }: SignerKeys,
  startMs?: number,
): Promise<string> {
  const issuer = { subject: { commonName: `${name} CA` }, key: authorityKey }
  const { notBefore, notAfter } = validity(CA_DAYS, Date.now(), startMs)
  const authority = await signCaCertificate(issuer, notBefore, notAfter)
  const certificate = await signLeaf(issuer, {
    subject: { commonName: `${name} signer` },
    publicKey: publicKeyOf(signerKey),
    names: [],
    serverAuth: false,
    clientAuth: false,
    codeSigning: true,
    notBefore,
    notAfter,
  })
  await writeCertificate(directory, 'signer', certificate)
  await writeCertificate(directory, 'authority', authority)
  return authority
}

export interface BundleContent {
  readonly compatible: string
  readonly version: string
  /** Path below the image's root → text. */
  readonly files: Readonly<Record<string, string>>
}

/** Writes a signed release to `path` atomically. */
export async function buildBundle(path: string, { compatible, version, files }: BundleContent, signer: Signer) {
  const work = await mkdtemp(resolve(dirname(path), '.bundle-'))
  try {
    for (const [file, text] of Object.entries(files)) {
      await mkdir(dirname(join(work, 'image', file)), { recursive: true })
      await writeFile(join(work, 'image', file), text)
    }
    await mkdir(join(work, 'bundle'))
    const image = join(work, 'bundle/rootfs.squashfs')
    const quietly = { timeoutMs: TOOL_TIMEOUT_MS }
    await runOrThrow('mksquashfs', [join(work, 'image'), image, '-all-root', '-no-progress', '-quiet'], quietly)
    await writeFile(join(work, 'bundle/manifest.raucm'), manifest(compatible, version))
    const { certificateFile, keyFile, authorityFile } = signer
    const by = ['--cert', certificateFile, '--key', keyFile, '--keyring', authorityFile]
    await runOrThrow('rauc', ['bundle', ...by, join(work, 'bundle'), join(work, 'release.raucb')], quietly)
    await syncFileSystem(work)
    await rename(join(work, 'release.raucb'), path)
    await syncDirectory(dirname(path))
  } finally {
    await rm(work, { recursive: true, force: true })
  }
}

function manifest(compatible: string, version: string): string {
  return `[update]
compatible=${compatible}
version=${version}

[bundle]
format=plain

[image.rootfs]
filename=rootfs.squashfs
`
}
