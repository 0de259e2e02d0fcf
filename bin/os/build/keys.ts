/** The key that signs releases. It is never replaced, because machines accept no release from another CA. */

import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { listIfExists } from '../../../lib/os/files.ts'
import { keyMatchesCertificate } from '../../../lib/pki/certificates.ts'
import { describeExpiry, KEYRING_WARNING_MS } from '../../../lib/pki/expiry.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { openSigner, renewSigner, type Signer } from '../host/bundle.ts'
import { runTool, ToolError } from '../tools.ts'

const SIGNER_NAME = 'Flotilla OS'
const RESTORE = 'restore the key from your backup, or choose another directory with --keys'

interface Directories {
  readonly keys: string
  readonly out: string
  /** For temporary files. */
  readonly work: string
}

/** Loads the key, or creates it on first use. Rejects if the releases in `out` were signed with another one. */
export async function openKeys({ keys: directory, out, work }: Directories, context: CommandContext): Promise<Signer> {
  const [earlier] = (await listIfExists(out)).filter((name) => /^flotilla-os-.*\.raucb$/.test(name))
  const otherKey = () =>
    new Error(
      `${join(out, earlier ?? '')} was signed with a key that is not in ${directory}, and machines that run it would reject the new release: pass that key's directory with --keys, or build into another directory`,
    )
  if ((await listIfExists(directory)).length === 0) {
    if (earlier !== undefined) throw otherKey()
    await createKeys(directory)
    context.note(
      `created a signing key in ${directory}; back it up, because machines accept only releases signed with it`,
    )
  }
  if (await renewSigner(directory, SIGNER_NAME))
    context.note(`renewed the certificates in ${directory}; machines get the new authority.crt with this release`)
  const signer = await readKeys(directory)
  for (const file of [signer.authorityFile, signer.certificateFile]) await checkExpiry(file, context)
  if (earlier === undefined) return signer
  const conf = join(work, 'verify.conf')
  const keyring = `[keyring]\npath=${signer.authorityFile}\ncheck-purpose=codesign\n`
  await writeFile(conf, `[system]\ncompatible=any\nbootloader=noop\n${keyring}`)
  // A bundle that has expired or is damaged in another way says nothing about the key.
  await runTool(['rauc', 'info', '--conf', conf, join(out, earlier)], context).catch((error) => {
    if (!(error instanceof ToolError)) throw error
    if (error.output.includes('certificate has expired')) return
    if (error.output.includes('signature verification failed')) throw otherKey()
  })
  return signer
}

/** For a certificate that could not be renewed. Throws if it has expired, and warns before. */
async function checkExpiry(file: string, context: CommandContext): Promise<void> {
  const nowMs = Date.now()
  const expiryMs = Date.parse(new X509Certificate(await readFile(file)).validTo)
  if (expiryMs - nowMs > KEYRING_WARNING_MS) return
  const remedy = 'put authority.key beside it and build again, or, if your own CA issued it, renew it there'
  const message = `${file} ${describeExpiry(expiryMs, nowMs)}: ${remedy}`
  if (expiryMs <= nowMs) throw new Error(message)
  context.note(`warning: ${message}`)
}

async function createKeys(directory: string): Promise<void> {
  const partial = `${directory}.partial`
  await rm(partial, { recursive: true, force: true })
  await mkdir(dirname(directory), { recursive: true })
  await mkdir(partial, { mode: 0o700 })
  await openSigner(partial, SIGNER_NAME)
  await rename(partial, directory)
}

/** The CA's own key is needed only for a renewal, so it can be kept offline. */
async function readKeys(directory: string): Promise<Signer> {
  const files = {
    authorityFile: join(directory, 'authority.crt'),
    certificateFile: join(directory, 'signer.crt'),
    keyFile: join(directory, 'signer.key'),
  }
  const missing = Object.values(files).find((file) => !existsSync(file))
  if (missing !== undefined) throw new Error(`${missing} is missing: ${RESTORE}`)
  const [authority = '', certificate = '', key = ''] = await Promise.all(
    Object.values(files).map((file) => readFile(file, 'utf8')),
  )
  const problem = findProblem(authority, certificate, key)
  if (problem !== undefined) throw new Error(`cannot sign with the key in ${directory}: ${problem}; ${RESTORE}`)
  return { authority, ...files }
}

function findProblem(authority: string, certificate: string, key: string): string | undefined {
  try {
    if (!keyMatchesCertificate({ certificate, key })) return 'signer.key does not match signer.crt'
    const signer = new X509Certificate(certificate)
    if (!signer.verify(new X509Certificate(authority).publicKey)) return 'signer.crt was not issued by authority.crt'
    return undefined
  } catch {
    return 'a file is not in PEM format'
  }
}
