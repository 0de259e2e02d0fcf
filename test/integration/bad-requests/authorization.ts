/** Authentication and authorization failures: 401, 403 and impersonation. */
import { NAMESPACES, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { CONFIG_MAPS, PODS, THERE } from './fixtures.ts'
import { bad, type ExpectedStatus, forbiddenStatus, type Row, row, rows, UNAUTHORIZED } from './row.ts'

const units = 'units.flotilla.dev'
const cluster = (verb: string, resource = units, who = 'alice'): string => {
  const [plural = '', ...group] = resource.split('.')
  return `${resource} is forbidden: User "${who}" cannot ${verb} resource "${plural}" in API group "${group.join('.')}" at the cluster scope`
}
const one = (verb: string, resource: string, name: string, where: string, who = 'alice'): string => {
  const [plural = '', ...group] = resource.split('.')
  return `${resource} "${name}" is forbidden: User "${who}" cannot ${verb} resource "${plural}" in API group "${group.join('.')}" ${where}`
}
const IN_DEFAULT = 'in the namespace "default"'
const alice = (request: string, refused: ExpectedStatus, body?: unknown): Row =>
  row(`alice: ${request}`, request, { as: 'alice', ...(body !== undefined && { body }) }, refused)

export const AUTH: readonly Row[] = [
  ...rows(
    [
      `GET ${UNITS}`,
      `GET ${UNITS}?watch=1`,
      'GET /apis',
      'GET /openapi/v2',
      'GET /metrics',
      'GET /nothing',
      `POST ${UNITS}`,
      `PATCH ${THERE}`,
      `DELETE ${THERE}`,
    ],
    UNAUTHORIZED,
    { as: 'anonymous' },
  ).map((one) => ({ ...one, title: `user without permissions: ${one.title}` })),
  row(
    'an anonymous access review',
    'POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews',
    { as: 'anonymous', body: {} },
    UNAUTHORIZED,
  ),
  alice(`GET ${UNITS}`, forbiddenStatus(units, undefined, cluster('list'))),
  alice(`GET ${UNITS}?watch=1`, forbiddenStatus(units, undefined, cluster('watch'))),
  alice(
    `GET ${THERE}`,
    forbiddenStatus(units, 'there.service', one('get', units, 'there.service', 'at the cluster scope')),
  ),
  alice(
    `GET ${UNITS}/none.service`,
    forbiddenStatus(units, 'none.service', one('get', units, 'none.service', 'at the cluster scope')),
  ),
  alice(`POST ${UNITS}`, forbiddenStatus(units, undefined, cluster('create')), unitBody('a.service')),
  alice(
    `PUT ${THERE}`,
    forbiddenStatus(units, 'there.service', one('update', units, 'there.service', 'at the cluster scope')),
    'no JSON',
  ),
  alice(
    `PATCH ${THERE}`,
    forbiddenStatus(units, 'there.service', one('patch', units, 'there.service', 'at the cluster scope')),
    {},
  ),
  alice(
    `DELETE ${THERE}`,
    forbiddenStatus(units, 'there.service', one('delete', units, 'there.service', 'at the cluster scope')),
  ),
  alice(`DELETE ${UNITS}`, forbiddenStatus(units, undefined, cluster('deletecollection'))),
  alice(
    `GET ${THERE}/status`,
    forbiddenStatus(
      units,
      'there.service',
      `units.flotilla.dev "there.service" is forbidden: User "alice" cannot get resource "units/status" in API group "flotilla.dev" at the cluster scope`,
    ),
  ),
  alice(
    `GET ${CONFIG_MAPS}`,
    forbiddenStatus(
      'configmaps',
      undefined,
      `configmaps is forbidden: User "alice" cannot list resource "configmaps" in API group "" ${IN_DEFAULT}`,
    ),
  ),
  alice(`GET ${PODS}/x`, forbiddenStatus('pods', 'x', one('get', 'pods', 'x', IN_DEFAULT))),
  alice('GET /api/v1/pods', forbiddenStatus('pods', undefined, cluster('list', 'pods'))),
  alice('GET /metrics', {
    code: 403,
    reason: 'Forbidden',
    message: 'forbidden: User "alice" cannot get path "/metrics"',
  }),
  alice('GET /nothing', {
    code: 403,
    reason: 'Forbidden',
    message: 'forbidden: User "alice" cannot get path "/nothing"',
  }),
  row(
    'a write by a viewer',
    `POST ${CONFIG_MAPS}`,
    { as: 'viewer', body: {} },
    forbiddenStatus(
      'configmaps',
      undefined,
      `configmaps is forbidden: User "viewer" cannot create resource "configmaps" in API group "" ${IN_DEFAULT}`,
    ),
  ),
  row(
    'a viewer reading Secrets',
    `GET ${CONFIG_MAPS.replace('configmaps', 'secrets')}`,
    { as: 'viewer' },
    forbiddenStatus(
      'secrets',
      undefined,
      `secrets is forbidden: User "viewer" cannot list resource "secrets" in API group "" ${IN_DEFAULT}`,
    ),
  ),
]

const like = (title: string, headers: Record<string, string>, refused: ExpectedStatus, as: Row['as'] = 'alice'): Row =>
  row(title, `GET ${UNITS}`, { headers, as }, refused)
export const IMPERSONATION: readonly Row[] = [
  like(
    'as another user',
    { 'impersonate-user': 'bob' },
    forbiddenStatus('users', 'bob', one('impersonate', 'users', 'bob', 'at the cluster scope')),
  ),
  like(
    'as a group alone',
    { 'impersonate-group': 'g' },
    bad('cannot impersonate groups, a uid or extra values without impersonating a user'),
    'admin',
  ),
  like(
    'as an unauthorized user',
    { 'impersonate-user': 'bob' },
    forbiddenStatus(units, undefined, cluster('list', units, 'bob')),
    'admin',
  ),
  like(
    'as a service account',
    { 'impersonate-user': 'system:serviceaccount:default:x' },
    forbiddenStatus('serviceaccounts', 'x', one('impersonate', 'serviceaccounts', 'x', IN_DEFAULT)),
  ),
]

export const NAMESPACE_PERMISSIONS: readonly Row[] = [
  alice(
    `GET ${NAMESPACES}/default`,
    forbiddenStatus('namespaces', 'default', one('get', 'namespaces', 'default', IN_DEFAULT)),
  ),
]
