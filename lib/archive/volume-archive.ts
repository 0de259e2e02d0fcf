/** The tar archives in which the files of a volume are imported and exported. */

/** ACLs are kept as attributes, which have numeric IDs. Security labels belong to a host, and `trusted.*` to its root. */
const ATTRIBUTES = ['user.*', 'security.capability', 'system.posix_acl_*']
const METADATA_FLAGS = ['--numeric-owner', '--xattrs', ...ATTRIBUTES.map((name) => `--xattrs-include=${name}`)]

/** For GNU tar. The caller adds the names of the files. */
export const CREATE_FLAGS = [
  '--create',
  '--file=-',
  '--format=posix',
  '--sparse',
  '--pax-option=delete=atime,delete=ctime',
  '--warning=no-file-ignored',
  ...METADATA_FLAGS,
]

/** For GNU tar. bsdtar adds keywords of its own, which describe no data. */
export const EXTRACT_FLAGS = [
  '--extract',
  '--file=-',
  '--preserve-permissions',
  '--warning=no-timestamp',
  '--warning=no-unknown-keyword',
  ...METADATA_FLAGS,
]

/** A record in the global header of an export whose files are from one instant. */
export const CONSISTENT_RECORD = 'comment=consistent flotilla export'

/** The files that a database removes or empties when it shuts down cleanly. */
const RUNNING_MARKERS: ReadonlyMap<string, string> = new Map([
  ['postmaster.pid', 'PostgreSQL'],
  ['ibtmp1', 'MySQL or MariaDB'],
  ['mongod.lock', 'MongoDB'],
])

export const LIVE_DATABASE_ADVICE =
  'stop it first, such as with "docker compose stop"; if it is not running, pass --allow-live'

/** The error message if the file shows that a database is running, or has crashed. */
export function describeLiveDatabase(path: string, sizeBytes: number): string | undefined {
  const name = path.slice(path.lastIndexOf('/') + 1)
  const database = RUNNING_MARKERS.get(name)
  if (database === undefined || (name === 'mongod.lock' && sizeBytes === 0)) return undefined
  return `"${path}" shows that ${database} is running or was not shut down cleanly; ${LIVE_DATABASE_ADVICE}`
}
