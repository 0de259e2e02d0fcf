/**
 * The integration files that `npm test` runs outside CI: the main flows of each subject. A new file is not included
 * until it is listed here, so that the command stays within five minutes on two cores.
 */
export const SMOKE_FILES: Readonly<Record<string, readonly string[]>> = {
  access: ['machine-writes'],
  acme: ['expose'],
  admission: ['pod-security'],
  agent: ['units-process'],
  api: ['auth', 'verbs'],
  cli: ['objects'],
  client: ['informer'],
  // Its files need Compose 2, which Debian 12 lacks.
  compose: [],
  console: ['console'],
  controllers: ['controllers'],
  'etcd-v2': ['watch'],
  'fleet-v1': ['fleet-v1-responses'],
  history: ['recording'],
  ingress: ['proxy'],
  kubectl: ['server-side-apply'],
  lock: ['exclusion'],
  // Its only file takes over a minute.
  network: [],
  os: ['local-changes'],
  pods: ['pods'],
  policies: ['workload-cache'],
  // Its files start several daemons, or compile the whole program.
  program: [],
  proxy: ['proxies'],
  rauc: ['channels'],
  // Its only file downloads kubectl.
  rbac: [],
  runner: ['requirements'],
  services: ['dns'],
  store: ['damaged-log'],
  // `access` covers its main flows.
  team: [],
  workloads: ['deployments'],
}

/** A unit test enforces it, so that a file is replaced instead of added. */
export const MAX_SMOKE_FILES = 25

export const SMOKE_PATHS: readonly string[] = Object.entries(SMOKE_FILES).flatMap(([subject, names]) =>
  names.map((name) => `test/integration/${subject}/${name}.test.ts`),
)
