/** Flotilla's directories and settings on a host, and whether its systemd services are installed. */
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'

/** The data directory of the services. */
export const DATA_DIR = '/var/lib/flotilla'

/** The data directory of an ordinary user, relative to the home directory. */
export const USER_DATA_DIR = '.local/share/flotilla'

const isRoot = process.getuid?.() === 0

export const DEFAULT_DATA_DIR = isRoot ? DATA_DIR : join(homedir(), USER_DATA_DIR)

/** Holds service settings and the credentials of a joined host. */
export const CONFIG_DIR = '/etc/flotilla'

/** A copy of the agent's list of servers. Its kubeconfig may name only this host's, which needs the data directory. */
export const SERVERS_COPY = join(CONFIG_DIR, 'servers.json')

/** A value from the text of a settings file. */
export function savedSetting(text: string, name: string): string | undefined {
  const line = text.split('\n').findLast((each) => each.startsWith(`${name}=`))
  const value = line?.slice(name.length + 1).trim()
  return value?.replace(/^(["'])(.*)\1$/, '$2').replace(/\\(["\\$`])/g, '$1')
}

export function isInstalled(): boolean {
  return ['/usr/lib/systemd/system', '/etc/systemd/system'].some((directory) =>
    ['server', 'agent'].some((component) => existsSync(`${directory}/flotilla-${component}.service`)),
  )
}

/** The checkout or installation that this code runs from. */
export function installationRoot(): string {
  for (let directory = import.meta.dirname; directory !== '/'; directory = dirname(directory))
    if (existsSync(join(directory, 'dist/files')) || existsSync(join(directory, 'bin/os/files'))) return directory
  throw new Error('this installation of Flotilla has no dist/files directory: reinstall it')
}

/** The scripts and configuration files in `bin/install/files` or `bin/os/files`, which the build copies to `dist`. */
export function shippedFiles(owner: 'install' | 'os'): string {
  const root = installationRoot()
  const source = join(root, 'bin', owner, 'files')
  return existsSync(source) ? source : join(root, 'dist/files', owner)
}

/** The CA certificates with which RAUC verifies OS releases. */
export const KEYRING = '/etc/rauc/keyring.pem'
