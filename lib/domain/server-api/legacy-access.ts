/** The messages of the admission of legacy clients. The commands print them for a server of release 0.4.0. */

export const LEGACY_CLIENTS_WARNING =
  'every local user can now write etcd v2 keys, and on a server run units as root on all machines'
export const FLEET_SOCKET_WARNING = 'root or core on any machine can now run units as root on all machines'
export const FLEET_SOCKET_REFUSAL =
  'this fleet denies legacy clients, including fleetctl: run "flotilla legacy-clients allow" first'
