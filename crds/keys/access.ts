/** The keys of credentials, certificate authorities and legacy clients. */
import { annotation, finalizer, identifier, type KeyDeclaration, label } from './declaration.ts'

export const MACHINE_SIGNER = 'flotilla.dev/machine'
export const SERVER_SIGNER = 'flotilla.dev/server'
export const USER_TOKEN_TYPE = 'flotilla.dev/user-token'
export const USER_LABEL = 'flotilla.dev/user'
export const CA_EXPIRY_ANNOTATION = 'flotilla.dev/ca-expiry'
export const CREATOR_ANNOTATION = 'flotilla.dev/created-with'
export const REVOCATION_FINALIZER = 'flotilla.dev/revoke-access'
export const CREDENTIAL_ANNOTATION = 'flotilla.dev/credential'
export const CA_ROTATION_TYPE = 'flotilla.dev/authority'
export const FORCE_FINISH_ANNOTATION = 'flotilla.dev/force-finish'
/** The agent reports its actual state in `status.authorities`. */
export const AUTHORITIES_ANNOTATION = 'flotilla.dev/authorities'
export const SERVER_AUTHORITY = 'flotilla.dev/authority'
export const SECURE_DEFAULTS_ANNOTATION = 'flotilla.dev/secure-defaults'
export const LEGACY_CLIENTS_ANNOTATION = 'flotilla.dev/legacy-clients'
export const ETCD_V2_ANNOTATION = 'flotilla.dev/etcd-v2'
export const ANNOUNCE = 'flotilla.dev/announce'
export const ANNOUNCE_NAMES = 'flotilla.dev/announce-names'
export const ETCD_USER = 'flotilla.dev/etcd-user'
export const LOCK_CLIENT = 'flotilla.dev/lock-client'

export function declareAccessKeys(): KeyDeclaration[] {
  return [
    identifier(
      MACHINE_SIGNER,
      { on: ['CertificateSigningRequest'], writers: ['agent'] },
      "The signer of machines' client certificates.",
    ),
    identifier(
      SERVER_SIGNER,
      { on: ['CertificateSigningRequest'], writers: ['server'] },
      "The signer of the one-hour certificate with which a joining server fetches the servers' shared secrets.",
    ),
    identifier(
      USER_TOKEN_TYPE,
      { on: ['Secret'], writers: ['command'] },
      "The type of a Secret that holds a user's token.",
    ),
    label(
      USER_LABEL,
      { on: ['RoleBinding', 'ClusterRoleBinding'], writers: ['command'], value: 'boolean' },
      'Marks the bindings that `flotilla user` maintains.',
    ),
    annotation(
      CA_EXPIRY_ANNOTATION,
      { on: ['Secret'], writers: ['command'], value: 'time', undo: 'none' },
      "When the CA certificate in the kubeconfig of a user's token expires.",
    ),
    annotation(
      CREATOR_ANNOTATION,
      { on: ['Secret'], writers: ['server'], value: 'text', undo: 'none' },
      'On a credential: the user token that created it, as `USER/SECRET`.',
    ),
    finalizer(
      REVOCATION_FINALIZER,
      { on: ['Secret'], writers: ['server'] },
      'Keeps the Secret of a revoked token until the server has removed the access that depends on it.',
    ),
    annotation(
      CREDENTIAL_ANNOTATION,
      { on: ['Lease'], writers: ['server'], value: 'json', undo: 'none' },
      'The user, issuer and validity of a client certificate that is in use.',
    ),
    identifier(
      CA_ROTATION_TYPE,
      { on: ['Secret'], writers: ['command', 'server'] },
      'The type of the Secret that holds the state of a CA rotation.',
    ),
    annotation(
      FORCE_FINISH_ANNOTATION,
      { on: ['Secret'], writers: ['user', 'command'], value: 'boolean', undo: 'restore', isPublic: true },
      'Allows a CA rotation to finish while machines still use the old CA.',
    ),
    annotation(
      AUTHORITIES_ANNOTATION,
      { on: ['Machine'], writers: ['server'], value: 'list', undo: 'restore' },
      'Key hashes of the CAs that the agent should trust; the first should sign its certificate.',
    ),
    annotation(
      SERVER_AUTHORITY,
      { on: ['Lease'], writers: ['server'], value: 'text', undo: 'none' },
      "The time of a server's renewal, and the CA whose encrypted Secrets the server can read.",
    ),
    annotation(
      SECURE_DEFAULTS_ANNOTATION,
      { on: ['Namespace'], writers: ['server'], value: 'boolean', undo: 'restore' },
      "On `kube-system`: a new pod network uses WireGuard, and new machines get Docker's live-restore.",
    ),
    annotation(
      LEGACY_CLIENTS_ANNOTATION,
      { on: ['Namespace'], writers: ['server', 'command'], value: ['allowed', 'denied'], undo: 'restore' },
      'On `kube-system`: whether legacy clients are served; by default, only in a fleet without secure defaults.',
    ),
    annotation(
      ETCD_V2_ANNOTATION,
      { on: ['Namespace'], writers: ['user'], value: 'boolean', undo: 'restore', isPublic: true },
      "Allows the namespace's pods to use the etcd v2 API on Docker's bridge.",
    ),
    annotation(
      ANNOUNCE,
      { on: ['Pod', 'Unit'], writers: ['user'], value: 'text', undo: 'restore', isPublic: true },
      'The service under whose etcd v2 key the workload is listed while it is ready.',
    ),
    annotation(
      ANNOUNCE_NAMES,
      { on: ['Namespace'], writers: ['user', 'server'], value: 'list', undo: 'restore', isPublic: true },
      "The services that the namespace's pods may announce, or `*` for all.",
    ),
    annotation(
      ETCD_USER,
      { on: ['audit event'], writers: ['server'], value: 'text', undo: 'none', isPublic: true },
      'The user name that an etcd v2 client sent.',
    ),
    annotation(
      LOCK_CLIENT,
      { on: ['audit event'], writers: ['server'], value: 'text', undo: 'none', isPublic: true },
      'The ID of a FleetLock client.',
    ),
  ]
}
