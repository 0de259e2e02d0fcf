/** Reads the file of a `--ca-bundle` option. */
import { createReadStream } from 'node:fs'
import { isCaBundle } from '../../../crds/kind/ca-bundle.ts'
import { readResponseBody } from '../../../lib/http/response-body.ts'
import { splitPemCertificates } from '../../../lib/pki/certificates.ts'
import { describeFileError } from '../terminal/failure.ts'

const MAX_BYTES = 1024 * 1024

/** Keeps only the certificates, because the result is not stored as a secret and the file may also hold a key. */
export async function readCaBundle(file: string): Promise<string> {
  const tooLarge = (): Error => new Error('it is larger than 1 MiB')
  const bytes = await readResponseBody(createReadStream(file), MAX_BYTES, tooLarge).catch((cause: unknown) => {
    throw new Error(`cannot read the CA bundle ${file}: ${describeFileError(cause)}`, { cause })
  })
  // OpenSSL reads no further than a certificate that lacks its final line break, which the split drops for CRLF.
  const certificates = splitPemCertificates(bytes.toString()).map((certificate) => `${certificate.trim()}\n`)
  const bundle = certificates.join('')
  if (isCaBundle(bundle)) return bundle
  const remedy = `pass the CA's certificate, which begins with "-----BEGIN CERTIFICATE-----"`
  throw new Error(`the CA bundle ${file} is not a list of PEM certificates; ${remedy}`)
}
