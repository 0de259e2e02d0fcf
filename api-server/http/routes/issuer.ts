/** OpenID Connect discovery for ServiceAccount tokens, so that other systems can verify them without a TokenReview. */
import type { FastifyInstance } from 'fastify'
import { type AccountTokens, ALGORITHM, API_AUDIENCE } from '../../auth/account-tokens.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

const ISSUER_PATHS = { configuration: '/.well-known/openid-configuration', keys: '/openid/v1/jwks' }

export async function issuerRoutes(app: FastifyInstance, { accounts }: { readonly accounts: AccountTokens }) {
  const configuration = JSON.stringify({
    issuer: API_AUDIENCE,
    jwks_uri: API_AUDIENCE + ISSUER_PATHS.keys,
    response_types_supported: ['id_token'],
    subject_types_supported: ['public'],
    id_token_signing_alg_values_supported: [ALGORITHM],
  })
  addRoute(app, { url: ISSUER_PATHS.configuration, serve: (_, reply) => sendBytes(reply, 200, configuration) })
  addRoute(app, {
    url: ISSUER_PATHS.keys,
    serve: (_, reply) =>
      sendBytes(reply, 200, JSON.stringify({ keys: accounts.publicKeys() }), {
        'content-type': 'application/jwk-set+json',
      }),
  })
}
