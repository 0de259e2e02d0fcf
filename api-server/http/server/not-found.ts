/** Requests that match no route, or that name a resource that is not served. */
import type { FastifyRequest } from 'fastify'
import { methodNotAllowed, noSuchPath } from '../../registry/errors.ts'
import { loadProtobuf, mediaTypeOf, PROTOBUF } from '../body.ts'
import type { Access } from '../filters/access.ts'

/** A path below a group and version, which could name a resource. */
const RESOURCE_PATH = /^\/(api|apis\/[^/]+)\/[^/]+\/./

/** Authorizes first, so that 404 and 405 reveal nothing to unauthorized clients. Throws 401, 403, 404 or 405. */
export function authorizeUnrouted(access: Access, request: FastifyRequest): undefined {
  const { method, path, raw } = request
  access.authorizePath(raw, method, path)
  if (method === 'GET' || method === 'HEAD') throw noSuchPath()
  if (!RESOURCE_PATH.test(path)) throw methodNotAllowed()
  rejectUnlessProtobuf(request)
}

/** Throws 404 without reading the body. A protobuf body is read, so that the error can name its kind. */
export function rejectUnlessProtobuf({ headers }: FastifyRequest): undefined {
  if (mediaTypeOf(headers['content-type']) !== PROTOBUF) throw noSuchPath()
}

/** Only protobuf requests get this far; the authorization hook has rejected all others. */
export async function handleNotFound({ body }: FastifyRequest): Promise<never> {
  const { refuseProtobuf } = await loadProtobuf()
  throw refuseProtobuf(Buffer.isBuffer(body) ? body : Buffer.alloc(0))
}
