/**
 * Authorization queries in `kubectl auth can-i` syntax: `get pods/log.GROUP NAME -n NAMESPACE`, or
 * `get /path`. The subject is a user and its groups, joined by `+`.
 */

type UserQueries = readonly [who: string, ...questions: string[]]

const EVERYBODY = 'system:authenticated'
const ROBOT = 'system:serviceaccount:team:robot+system:serviceaccounts+system:serviceaccounts:team'
const OTHER_ROBOT = 'system:serviceaccount:other:robot+system:serviceaccounts+system:serviceaccounts:other'

const BOUND_ROLES: readonly UserQueries[] = [
  ['anna', 'get pods', 'get pods web', 'get pods web -n team', 'list pods -n nowhere', 'watch pods/log -n team'],
  [
    'anna',
    'get pods/status -n team',
    'create pods',
    'get pods.apps',
    'get Pods',
    'get pod',
    'GET pods',
    'get configmaps',
  ],
  ['anna', 'get secrets', 'get pods/log/x', 'get nothing', 'list *', '* pods', 'get *.*', 'get /metrics', 'get /'],
  ['Anna', 'get pods', 'list configmaps -n team'],
  [' anna', 'get pods'],
  [`anna+${EVERYBODY}`, 'get pods -n other', 'get pods/log -n other', 'get /version', 'get /api'],
  ['ben', 'get deployments.apps -n team', 'patch deployments.apps web -n team', 'patch deployments.apps -n other'],
  ['ben', 'get deployments.apps', 'delete deployments.apps -n team', 'get deployments -n team'],
  ['ben', 'get pods -n team', 'get pods -n other', 'get pods', 'delete pods -n team', 'delete pods -n other'],
  ['ben', 'create pods -n other', 'create pods -n team', 'get namespaces team -n team', 'get namespaces team'],
  ['carl+devs', 'get pods -n team', 'get pods -n other', 'get configmaps web -n team', 'get pods'],
  ['carl', 'get pods -n team'],
  ['devs', 'get pods -n team'],
  ['+devs', 'get pods -n team', 'get pods', 'list configmaps -n team'],
  ['+Devs', 'get pods -n team'],
  ['anna+devs', 'get pods -n team', 'list configmaps -n team', 'create pods -n team'],
  ['nils', 'get pods', 'get pods -n team', 'get /'],
  ['nobody', 'get pods', 'get pods -n team', 'get /healthz', 'get /version'],
]

const STARS: readonly UserQueries[] = [
  ['star', 'get deployments.apps', 'fly deployments.apps', '* deployments.apps', 'get deployments/scale.apps'],
  ['star', 'update deployments/scale.apps', 'update pods/scale', 'update things/scale.apps', 'update scale.apps'],
  [
    'star',
    'get deployments.batch',
    'get things',
    'get things.any.dev',
    'get things.*',
    'list things.x',
    'get things/status',
  ],
  [
    'star',
    'list jobs.batch',
    'list jobs/status.batch',
    'list *.batch',
    'list x/y.batch',
    'get jobs.batch',
    'list jobs',
  ],
  ['star', 'list jobs.batch -n team', 'update replicasets/scale.apps web -n team', 'patch replicasets/scale.apps'],
  ['odd', 'get pods', 'get pods/log', 'get pods/*', 'get */*', 'get p*', 'ge* pods', 'get deployments.apps'],
  ['odd', 'get configmaps/status', 'get deployments.app*', 'get persistentvolumes', 'get */log'],
  ['someone', 'get secrets', 'get /x', '* *.*'],
  ['someone+someones', 'get secrets'],
  ['*', 'get secrets', '* *.*', 'get /x'],
  ['someone+*', 'get secrets', 'delete nodes'],
]

const NAMES_AND_PATHS: readonly UserQueries[] = [
  [
    'nora',
    'get secrets one',
    'get secrets two -n team',
    'get secrets three',
    'get secrets',
    'list secrets',
    'get secrets On',
  ],
  ['nora', 'list secrets one', 'create secrets', 'create secrets one', 'update secrets two', 'delete secrets one'],
  [
    'nora',
    'get configmaps',
    'get configmaps one',
    'get configmaps *',
    'get services',
    'list services',
    'get services one',
  ],
  ['nora', 'get pods/log', 'get pods/log web', 'get pods/log db', 'get pods web', 'get secrets/status one'],
  [
    'paul',
    'get /metrics',
    'get /metrics/',
    'get /metrics/slis',
    'post /metrics',
    'get /logs',
    'get /logs/',
    'get /logs/a/b',
  ],
  [
    'paul',
    'get /stats',
    'get /st',
    'get /s',
    'post /two',
    'post /twofold',
    'post /two*',
    'post /middle',
    'post /mid*dle',
  ],
  [
    'paul',
    'post /slash',
    'post /slash/',
    'get /debug/pprof',
    'delete /debug/x',
    '* /debug/x',
    'get /debug',
    'get /Metrics',
  ],
  ['paul', 'get metrics', 'get /', 'get /METRICS', 'get /metrics?x=1', 'get /logs/../metrics'],
  ['tina', 'get /metrics', 'get /x', 'get pods -n team'],
  ['wim+walkers', 'get /', 'get /anything/at/all', 'post /', 'get /*', 'get pods'],
  ['sven', 'impersonate users anna', 'impersonate users carl', 'impersonate users ben', 'impersonate users'],
  ['sven', 'impersonate groups devs', 'impersonate groups ops', 'impersonate serviceaccounts robot -n team'],
  ['sven', 'impersonate uids.authentication.k8s.io u-1', 'impersonate uids.authentication.k8s.io u-2'],
  [
    'sven',
    'impersonate userextras/scopes.authentication.k8s.io x',
    'impersonate userextras/other.authentication.k8s.io x',
  ],
  [
    'sven',
    'use podsecuritypolicies.policy small',
    'use podsecuritypolicies.policy large',
    'use podsecuritypolicies.policy',
  ],
  ['sven', 'approve signers.certificates.k8s.io a.dev/b', 'sign signers.certificates.k8s.io a.dev/b'],
  ['bea', 'bind clusterroles.rbac.authorization.k8s.io reader', 'bind clusterroles.rbac.authorization.k8s.io named'],
  ['bea', 'bind roles.rbac.authorization.k8s.io reader', 'escalate clusterroles.rbac.authorization.k8s.io reader'],
  ['esra', 'escalate roles.rbac.authorization.k8s.io', 'escalate clusterroles.rbac.authorization.k8s.io x'],
  ['esra', 'bind clusterroles.rbac.authorization.k8s.io', 'create rolebindings.rbac.authorization.k8s.io -n team'],
]

const ROBOTS_AND_THE_LOST: readonly UserQueries[] = [
  [
    ROBOT,
    'get pods -n team',
    'get pods -n other',
    'get pods',
    'get things',
    'get things.x.dev -n other',
    'list jobs.batch',
  ],
  [ROBOT, 'get deployments.apps -n team', 'create tokenreviews.authentication.k8s.io', 'get /openid/v1/jwks'],
  [
    OTHER_ROBOT,
    'get pods -n team',
    'get deployments.apps -n team',
    'get things',
    'list jobs.batch',
    'get pods -n other',
  ],
  ['system:serviceaccount:team:robot', 'get pods -n team', 'list jobs.batch', 'get things'],
  ['system:serviceaccount:team:named', 'delete pods -n team', 'get pods -n team', 'list jobs.batch'],
  ['system:serviceaccount:team:robot:x', 'get pods -n team', 'get things'],
  ['robot', 'get pods -n team', 'get things'],
  [
    'system:serviceaccount:team:gateway',
    'create tokenreviews.authentication.k8s.io',
    'get tokenreviews.authentication.k8s.io',
  ],
  ['system:serviceaccount:team:gateway', 'create subjectaccessreviews.authorization.k8s.io'],
  ['lost', 'get pods', 'get pods -n team', 'create pods -n team', 'create pods -n other', 'get /x'],
  ['gerd', 'get as.x.dev', 'get bs.x.dev', 'get cs.x.dev', 'list as.x.dev', 'get as.x.dev one -n team'],
  ['view', 'get ships.x.dev -n team', 'get ships.x.dev', 'create ships.x.dev -n team'],
  ['edit', 'list ships.x.dev -n team', 'delete ships.x.dev -n team'],
  ['admin', 'watch ships.x.dev -n team', 'get ships.x.dev -n other'],
]

const BASICS = [
  ...['/', '/api', '/api/', '/api/v1', '/apis', '/apis/apps/v1', '/openapi/v2', '/openapi', '/version', '/version/'],
  ...[
    '/healthz',
    '/healthz/ping',
    '/livez',
    '/livez/ping',
    '/readyz',
    '/readyz/etcd',
    '/metrics',
    '/logs',
    '/swagger.json',
  ],
].map((path) => `get ${path}`)

const ABOUT_ONESELF = ['selfsubjectaccessreviews', 'selfsubjectrulesreviews', 'subjectaccessreviews'].map(
  (plural) => `create ${plural}.authorization.k8s.io`,
)

const BUILT_IN: readonly UserQueries[] = [
  [`nobody+${EVERYBODY}`, ...BASICS, ...ABOUT_ONESELF, 'create selfsubjectreviews.authentication.k8s.io'],
  [
    `nobody+${EVERYBODY}`,
    'get selfsubjectreviews.authentication.k8s.io',
    'post /version',
    'get pods -n other',
    'get pods',
  ],
  ['system:anonymous+system:unauthenticated', ...BASICS, ...ABOUT_ONESELF, 'get pods', 'get deployments.apps -n other'],
  ['system:anonymous', 'get /version', 'get /healthz'],
  [
    'prometheus+system:monitoring',
    ...BASICS,
    'get /metrics/slis',
    'get /livez/x/y',
    'get nodes/metrics',
    'get nodes',
    'get pods',
  ],
  [
    'chief',
    'get pods',
    '* *.*',
    'delete nodes n1',
    'get /x',
    'post /x/y',
    '* /',
    'fly x/y.z -n team',
    'impersonate users x',
  ],
  [
    'lead',
    'get pods',
    'get pods -n team',
    '* *.* -n team',
    'get /x',
    'get nodes',
    'get nodes -n team',
    'get pods -n other',
  ],
  ['root+system:masters', 'get pods', '* *.*', 'get /x', 'fly x/y.z -n team', '* /'],
  ['system:masters', 'get pods', 'get /x'],
  [
    'overseer',
    'get pods',
    'list pods -n team',
    'get secrets',
    'get secrets -n team',
    'get nodes',
    'list namespaces',
    'get /x',
  ],
  ['overseer', 'get roles.rbac.authorization.k8s.io', 'get leases.coordination.k8s.io', 'list ships.x.dev'],
]

const IN_TEAM = [
  ...['get pods', 'create pods', 'get secrets', 'create pods/exec', 'get pods/log', 'create pods/eviction'],
  ...['delete deployments.apps', 'update deployments/scale.apps', 'create serviceaccounts/token', 'get resourcequotas'],
  ...[
    'impersonate serviceaccounts',
    'create roles.rbac.authorization.k8s.io',
    'bind clusterroles.rbac.authorization.k8s.io',
  ],
  ...[
    'create localsubjectaccessreviews.authorization.k8s.io',
    'update resourcequotas',
    'delete namespaces',
    'get namespaces',
  ],
  ...['get persistentvolumes', 'patch pods/status', 'get customresourcedefinitions.apiextensions.k8s.io'],
].map((question) => `${question} -n team`)

/** Each is sent to the server as a separate review. */
export const QUESTIONS: readonly UserQueries[] = [
  ...BOUND_ROLES,
  ...STARS,
  ...NAMES_AND_PATHS,
  ...ROBOTS_AND_THE_LOST,
  ...BUILT_IN,
  ...['view', 'edit', 'admin'].map((user) => [user, ...IN_TEAM] as const),
]

/** Subjects of self reviews. The effect of `--as` and `--as-group` is part of the query. */
export const SELF_REVIEWS: readonly UserQueries[] = [
  ['anna', 'get pods', 'get pods -n other', 'get secrets', 'get /api', 'create pods -n team'],
  ['ben', 'delete pods -n team', 'delete pods', 'patch deployments.apps web -n team', 'get pods -n other'],
  ['carl+devs', 'get pods -n team', 'get configmaps'],
  ['system:serviceaccount:team:robot', 'get pods -n team', 'list jobs.batch', 'get pods -n other', 'get things'],
  ['lost', 'get secrets', 'get secrets -n team'],
  ['chief', '* *.*', 'get /x'],
]

/** The subject and remaining arguments of each `kubectl auth can-i`. */
export const KUBECTL: readonly (readonly [who: string, ...words: string[]])[] = [
  ['anna', 'get', 'pods'],
  ['anna', 'create', 'pods'],
  ['anna', 'get', 'pods', '--all-namespaces'],
  ['anna', 'get', 'pods', '--subresource=log', '-n', 'team'],
  ['anna', 'get', 'pods', '--subresource=exec', '-n', 'team'],
  ['anna', 'get', 'pods/web', '-n', 'team', '--quiet'],
  ['anna', 'list', 'secrets', '-n', 'team', '--quiet'],
  ['anna', 'get', 'secrets/one'],
  ['anna', 'get', '/version'],
  ['anna', 'get', '/metrics'],
  ['ben', 'patch', 'deployments.apps', '-n', 'team'],
  ['ben', 'patch', 'deployments.apps', '-n', 'other'],
  ['ben', 'get', 'clusterroles'],
  ['carl+devs', 'get', 'pods', '-n', 'team'],
  ['carl', 'get', 'pods', '-n', 'team'],
  ['lost', 'get', 'secrets', '-n', 'team'],
  ['nora', 'get', 'secrets/one'],
  ['nora', 'get', 'secrets/three'],
  ['nora', 'get', 'secrets'],
  ['chief', '*', '*'],
  ['lead', '*', '*', '-n', 'team'],
  ['lead', '*', '*'],
  ['system:serviceaccount:team:robot', 'get', 'pods', '-n', 'team'],
  ['view', 'get', 'configmaps', '-n', 'team'],
  ['anna', '--list'],
  ['ben', '--list', '-n', 'team'],
  ['nora', '--list', '-n', 'team'],
  ['paul', '--list'],
  ['lost', '--list', '-n', 'team'],
  ['gerd', '--list'],
]

/** The subjects and namespaces whose rules are listed. */
export const RULES_OF: readonly (readonly [who: string, namespace: string])[] = [
  ...[
    'anna',
    'ben',
    'carl+devs',
    'star',
    'nora',
    'paul',
    'lost',
    'gerd',
    'nils',
    'nobody',
    'view',
    'edit',
    'admin',
  ].map((who) => [who, 'team'] as const),
  ...['ben', 'lead', 'chief', 'system:serviceaccount:team:robot'].map((who) => [who, 'other'] as const),
]
