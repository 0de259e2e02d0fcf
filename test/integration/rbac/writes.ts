/** Privilege escalation and impersonation attempts. A denial names the missing permissions. */

interface WriteRequest {
  readonly who: string
  readonly method: 'POST' | 'PUT' | 'PATCH'
  readonly path: string
  readonly body: unknown
}

const GROUP = 'rbac.authorization.k8s.io'
const RBAC = `/apis/${GROUP}/v1`
const IN_TEAM = `${RBAC}/namespaces/team`

type Rule = Readonly<Record<string, readonly string[]>>

const READ_PODS: Rule = { verbs: ['get'], apiGroups: [''], resources: ['pods'] }
const WRITE_PODS: Rule = { verbs: ['create', 'delete', 'get'], apiGroups: [''], resources: ['pods', 'pods/exec'] }
const ALL: readonly Rule[] = [
  { verbs: ['*'], apiGroups: ['*'], resources: ['*'] },
  { verbs: ['*'], nonResourceURLs: ['*'] },
]

const create = (who: string, kind: string, rules: readonly Rule[], rest: object = {}): WriteRequest => ({
  who,
  method: 'POST',
  path: `${kind === 'roles' ? IN_TEAM : RBAC}/${kind}`,
  body: { metadata: { name: 'made' }, rules, ...rest },
})

const bind = (who: string, kind: string, to: string, ...users: readonly string[]): WriteRequest => ({
  who,
  method: 'POST',
  path: `${kind === 'rolebindings' ? IN_TEAM : RBAC}/${kind}`,
  body: {
    metadata: { name: 'made' },
    roleRef: { apiGroup: GROUP, kind: to.startsWith('Role/') ? 'Role' : 'ClusterRole', name: to.replace('Role/', '') },
    subjects: users.map((name) => ({ kind: 'User', apiGroup: GROUP, name })),
  },
})

const change = (who: string, path: string, body: unknown): WriteRequest => ({ who, method: 'PATCH', path, body })

/** Created objects are deleted again, so that each attempt starts from the same state. */
export const ATTEMPTS: Readonly<Record<string, WriteRequest>> = {
  'a role with what one holds': create('mona', 'clusterroles', [READ_PODS]),
  'a role with more': create('mona', 'clusterroles', [WRITE_PODS]),
  'a role with more in a namespace': create('mona', 'roles', [WRITE_PODS]),
  'a role with everything': create('mona', 'clusterroles', ALL),
  'a role with names': create('mona', 'clusterroles', [{ ...WRITE_PODS, resourceNames: ['web', 'db'] }]),
  'a role with paths': create('mona', 'clusterroles', [{ verbs: ['get', 'post'], nonResourceURLs: ['/x', '/y/*'] }]),
  'a role with several groups': create('mona', 'clusterroles', [
    { verbs: ['get', 'list'], apiGroups: ['apps', 'batch'], resources: ['jobs', 'deployments'] },
    { verbs: ['get'], apiGroups: [''], resources: ['secrets'] },
  ]),
  'a role with no rules': create('mona', 'clusterroles', []),
  'a role that gathers others': create('mona', 'clusterroles', [], {
    aggregationRule: { clusterRoleSelectors: [{ matchLabels: { a: 'b' } }] },
  }),
  'a role by who may not make any': create('anna', 'clusterroles', [READ_PODS]),
  'a role by who may make them in a namespace': create('tom', 'roles', [
    { verbs: ['get'], apiGroups: ['apps'], resources: ['deployments'] },
  ]),
  'a role with more by who may make them in a namespace': create('tom', 'roles', [
    { verbs: ['get', 'delete'], apiGroups: ['apps'], resources: ['deployments'] },
  ]),
  'a role by who may escalate': create('esra', 'clusterroles', ALL),
  'a role by the administrator of a namespace': create('admin', 'roles', [READ_PODS]),
  'a role for volumes by the administrator of a namespace': create('admin', 'roles', [
    { verbs: ['get'], apiGroups: [''], resources: ['persistentvolumes'] },
  ]),
  'a binding to what one holds': bind('mona', 'clusterrolebindings', 'reader', 'x'),
  'a binding to more': bind('mona', 'clusterrolebindings', 'named', 'x'),
  'a binding to more in a namespace': bind('mona', 'rolebindings', 'any-verb', 'x'),
  'a binding to a role of the namespace': bind('mona', 'rolebindings', 'Role/deployer', 'x'),
  'a binding to cluster-admin': bind('mona', 'clusterrolebindings', 'cluster-admin', 'mona'),
  'a binding to a role that is not there': bind('mona', 'clusterrolebindings', 'nowhere', 'x'),
  'a binding in a namespace to a role that is not there': bind('mona', 'rolebindings', 'Role/nowhere', 'x'),
  'a binding by who may bind that role': bind('bea', 'clusterrolebindings', 'reader', 'x'),
  'a binding by who may bind another role': bind('bea', 'clusterrolebindings', 'named', 'x'),
  'a binding by who may escalate': bind('esra', 'clusterrolebindings', 'named', 'x'),
  'a binding by the administrator of a namespace': bind('admin', 'rolebindings', 'edit', 'x'),
  'a binding to cluster-admin by the administrator of a namespace': bind('admin', 'rolebindings', 'cluster-admin', 'x'),
  'a binding everywhere by the administrator of a namespace': bind('admin', 'clusterrolebindings', 'view', 'x'),
  'a role made wider': change('bea', `${RBAC}/clusterroles/empty`, { rules: [READ_PODS] }),
  'a label on a role that gives more': change('bea', `${RBAC}/clusterroles/named`, {
    metadata: { labels: { a: 'b' } },
  }),
  'a further user of a binding': change('bea', `${RBAC}/clusterrolebindings/named`, {
    subjects: [{ kind: 'User', apiGroup: GROUP, name: 'bea' }],
  }),
}

type Headers = Readonly<Record<string, string>>

/** The sender and headers of each request for the caller's own identity. */
export const IMPERSONATIONS: readonly (readonly [who: string, headers: Headers])[] = [
  ['sven', { 'Impersonate-User': 'anna' }],
  ['sven', { 'Impersonate-User': 'ben' }],
  ['sven', { 'Impersonate-User': 'anna', 'Impersonate-Group': 'devs' }],
  ['sven', { 'Impersonate-User': 'anna', 'Impersonate-Group': 'ops' }],
  ['sven', { 'Impersonate-User': 'anna', 'Impersonate-Group': 'system:masters' }],
  ['sven', { 'Impersonate-User': 'anna', 'Impersonate-Uid': 'u-1' }],
  ['sven', { 'Impersonate-User': 'anna', 'Impersonate-Uid': 'u-2' }],
  ['sven', { 'Impersonate-User': 'anna', 'Impersonate-Extra-Scopes': 'read' }],
  ['sven', { 'Impersonate-User': 'anna', 'Impersonate-Extra-Other': 'read' }],
  ['sven', { 'Impersonate-User': 'system:serviceaccount:team:robot' }],
  ['sven', { 'Impersonate-Group': 'devs' }],
  ['sven', { 'Impersonate-Uid': 'u-1' }],
  ['sven', { 'Impersonate-Extra-Scopes': 'read' }],
  ['anna', { 'Impersonate-User': 'anna' }],
  ['edit', { 'Impersonate-User': 'system:serviceaccount:team:robot' }],
  ['edit', { 'Impersonate-User': 'system:serviceaccount:other:robot' }],
  ['chief', { 'Impersonate-User': 'system:serviceaccount:team:robot' }],
  ['chief', { 'Impersonate-User': 'system:anonymous' }],
  ['chief', { 'Impersonate-User': 'x', 'Impersonate-Group': 'system:unauthenticated' }],
  ['chief', { 'Impersonate-User': 'x', 'Impersonate-Extra-Acme.com%2Fproject': 'p' }],
]
