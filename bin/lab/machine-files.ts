/** The files, units and read-only bind mounts that a machine is given before it boots. */
import { access, mkdir, realpath, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join, normalize } from 'node:path'

export interface MachineFile {
  /** Absolute path in the machine, below one of the persistent directories /etc, /var and /root. */
  readonly path: string
  readonly content: string | Uint8Array
  /** Permission bits; 0644 when absent. */
  readonly mode?: number
}

export interface MachineUnit {
  /** File name below /etc/systemd/system. */
  readonly name: string
  readonly content: string
  /** Enables the unit according to its [Install] section, or for multi-user.target by default. */
  readonly enable?: boolean
}

export interface Bind {
  /** A directory or file on the host. */
  readonly source: string
  /** Absolute path in the machine; created if missing. */
  readonly target: string
}

const UNIT_DIRECTORY = '/etc/systemd/system'

/** Writes the files below `dir`. Validates all paths before the first write. */
export async function putFiles(dir: string, files: readonly MachineFile[]): Promise<void> {
  const places = files.map(({ path }) => checkPersistentPath(path))
  for (const [index, file] of files.entries()) {
    const place = join(dir, places[index] ?? '')
    await mkdir(dirname(place), { recursive: true })
    await checkInside(dir, place)
    await writeFileAtomic(place, file.content, file.mode ?? 0o644)
  }
}

export async function putUnits(dir: string, units: readonly MachineUnit[]): Promise<void> {
  await putFiles(
    dir,
    units.map(({ name, content }) => ({ path: `${UNIT_DIRECTORY}/${checkUnitName(name)}`, content })),
  )
  for (const unit of units.filter(({ enable }) => enable)) {
    for (const directory of installDirectories(unit.content)) await link(dir, unit.name, directory)
  }
}

/** Rejects a missing source, which would otherwise appear only as a failed boot. */
export async function checkSources(binds: readonly Bind[]): Promise<void> {
  for (const { source } of binds) {
    await access(source).catch((cause) => {
      throw new Error(`bind source '${source}' does not exist`, { cause })
    })
  }
}

/**
 * Formats the init script's input, two lines per mount. Throws on paths that it could not parse or that would cover
 * system directories.
 */
export function bindLines(binds: readonly Bind[]): string {
  for (const { source, target } of binds) {
    for (const path of [source, target]) {
      if (!path.startsWith('/') || normalize(path) !== path || path.includes('\n'))
        throw new Error(`cannot bind '${source}' to '${target}': paths must be absolute and normalized`)
    }
    if (/^\/(usr|proc|sys|dev|bin|sbin|lib|lib64)?(\/|$)/.test(target))
      throw new Error(`cannot bind to '${target}': the path is reserved`)
  }
  return binds.map(({ source, target }) => `${source}\n${target}\n`).join('')
}

/** Replaces a file atomically, so that a concurrent boot never reads partial content. */
export async function writeFileAtomic(path: string, content: string | Uint8Array, mode: number): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  const fresh = `${path}.flotilla-new`
  await rm(fresh, { force: true })
  await writeFile(fresh, content, { mode })
  await rename(fresh, path)
}

/** `web.target.wants` and the like, from the WantedBy= and RequiredBy= lines of [Install]. */
export function installDirectories(content: string): string[] {
  const install = /^\[Install\]\s*$([\s\S]*?)(?=^\[|(?![\s\S]))/m.exec(content)?.[1] ?? ''
  const directories = [...install.matchAll(/^(Wanted|Required)By=(.*)$/gm)].flatMap(([, verb, targets = '']) =>
    targets
      .split(/\s+/)
      .filter(Boolean)
      .map((target) => `${target}.${verb === 'Wanted' ? 'wants' : 'requires'}`),
  )
  return directories.length > 0 ? directories : ['multi-user.target.wants']
}

function checkPersistentPath(path: string): string {
  if (!/^\/(etc|var|root)\/./.test(path) || normalize(path) !== path || path.endsWith('/'))
    throw new Error(
      `'${path}' is not a normalized path below /etc, /var or /root, the persistent directories of a machine`,
    )
  return path
}

/**
 * The machine may have created a symbolic link, such as `/var/run`, that resolves outside its directory on the host.
 */
async function checkInside(dir: string, place: string): Promise<void> {
  const [directory, root] = await Promise.all([realpath(dirname(place)), realpath(dir)])
  if (!`${directory}/`.startsWith(`${root}/`))
    throw new Error(`'${place}' resolves outside the machine, to ${directory}`)
}

function checkUnitName(name: string): string {
  if (!/^[\w:.@\\-]+\.[a-z]+$/.test(name)) throw new Error(`'${name}' is not a valid unit file name`)
  return name
}

async function link(dir: string, unit: string, directory: string): Promise<void> {
  const path = join(dir, UNIT_DIRECTORY, checkUnitName(directory), unit)
  await mkdir(dirname(path), { recursive: true })
  await rm(path, { force: true })
  await symlink(`${UNIT_DIRECTORY}/${unit}`, path)
}
