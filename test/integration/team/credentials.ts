/** Tries credentials against a server. */
import { once } from 'node:events'
import { get } from 'node:https'
import { CLIENT_CONFIG_PATH } from '../../../lib/client/client-config.ts'
import type { KeyPair } from '../../../lib/pki/certificates.ts'
import type { TestServer } from '../../support/api/api-server.ts'

/** The token in a kubeconfig or a join command. */
export function findToken(text: string): string {
  const token = /token:? "?([a-z0-9]+\.[a-z0-9]+)/.exec(text)?.[1]
  if (token === undefined) throw new Error(`no token in: ${text}`)
  return token
}

/** Trusts the server's current CA, so that only the credential decides. */
export async function isAccepted({ url, pki }: TestServer, credential: string | KeyPair): Promise<boolean> {
  const proof =
    typeof credential === 'string'
      ? { headers: { authorization: `Bearer ${credential}` } }
      : { cert: credential.certificate, key: credential.key }
  const request = get(new URL(CLIENT_CONFIG_PATH, url), { ...proof, ca: pki.caCertificate, agent: false })
  const [response] = await once(request, 'response')
  response.resume()
  if (![200, 401].includes(response.statusCode)) throw new Error(`unexpected status ${response.statusCode}`)
  return response.statusCode === 200
}
