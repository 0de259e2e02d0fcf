/** Builds example releases: a CA, a signing certificate and small RAUC bundles. */
import { mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { runOrThrow } from '../../../lib/os/command.ts'
import {
  generatePrivateKey,
  publicKeyOf,
  readPair,
  signCaCertificate,
  signLeaf,
  validity,
  writeCertificate,
  writeKey,
} from '../../../lib/pki/certificates.ts'
import { systemClock } from '../../../lib/time/clock.ts'

const DAYS = 3650
const TOOL_TIMEOUT_MS = 60_000

/** A signer's files. Machines must trust `authority.crt`. */
export interface Signer {
  readonly authority: string
  readonly certificateFile: string
  readonly keyFile: string
  readonly authorityFile: string
}

/** Loads the signer in a directory, creating it if missing. `name` appears in the subjects of new certificates. */
export async function openSigner(directory: string, name = 'Flotilla releases'): Promise<Signer> {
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
  const [authorityKey, key] = await Promise.all([generatePrivateKey(), generatePrivateKey()])
  const issuer = { subject: { commonName: `${name} CA` }, key: authorityKey }
  const { notBefore, notAfter } = validity(DAYS, systemClock.now().getTime())
  const authority = await signCaCertificate(issuer, notBefore, notAfter)
  const certificate = await signLeaf(issuer, {
    subject: { commonName: `${name} signer` },
    publicKey: publicKeyOf(key),
    names: [],
    serverAuth: false,
    clientAuth: false,
    codeSigning: true,
    notBefore,
    notAfter,
  })
  await Promise.all([writeKey(directory, 'authority', authorityKey), writeKey(directory, 'signer', key)])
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
    await rename(join(work, 'release.raucb'), path)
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
