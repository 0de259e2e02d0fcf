/** One file system in memory, with directories and text files. Every write is durable at once. */
import { basename, dirname, join } from 'node:path'

export interface Inode {
  readonly number: number
  readonly birthMs: number
  modifiedMs: number
  content: string
  /** Undefined for a file. */
  readonly entries: Map<string, Inode> | undefined
}

/** The contents of a directory's files, by name. */
export type Files = Readonly<Record<string, string>>

export function fileError(code: string, path: string): Error {
  return Object.assign(new Error(`${code}: ${path}`), { code, path })
}

export class Disk {
  readonly hostName: string
  /** Called after the product has renamed or removed a path. */
  onChange: ((description: string) => void) | undefined
  #inodeCount = 0
  readonly #root = this.#allocate(new Map())

  constructor(hostName: string) {
    this.hostName = hostName
  }

  find(path: string): Inode | undefined {
    let inode: Inode | undefined = this.#root
    for (const name of path.split('/')) if (name !== '' && name !== '.') inode = inode?.entries?.get(name)
    return inode
  }

  get(path: string): Inode {
    const inode = this.find(path)
    if (inode === undefined) throw fileError('ENOENT', path)
    return inode
  }

  list(path: string): Map<string, Inode> {
    const { entries } = this.get(path)
    if (entries === undefined) throw fileError('ENOTDIR', path)
    return entries
  }

  /** Also creates the parents. Returns the first directory that it has created. */
  createDirectory(path: string): string | undefined {
    if (this.find(path)) return undefined
    const createdParent = this.createDirectory(dirname(path))
    this.list(dirname(path)).set(basename(path), this.#allocate(new Map()))
    return createdParent ?? path
  }

  write(path: string, content: string): void {
    this.writeIn(this.get(dirname(path)), basename(path), content)
  }

  /** Writes through an open directory, which may have been renamed or removed. */
  writeIn(directory: Inode, name: string, content: string): void {
    const file = directory.entries?.get(name) ?? this.#allocate(undefined)
    file.content = content
    file.modifiedMs = Date.now()
    directory.entries?.set(name, file)
  }

  rename(from: string, to: string): void {
    const inode = this.get(from)
    if (this.find(to)?.entries?.size) throw fileError('ENOTEMPTY', to)
    this.list(dirname(to)).set(basename(to), inode)
    this.remove(from)
  }

  remove(path: string): void {
    this.find(dirname(path))?.entries?.delete(basename(path))
  }

  readFiles(path: string): Files {
    return Object.fromEntries([...this.list(path)].map(([name, { content }]) => [name, content]))
  }

  /** Makes `path` a directory with exactly these files. */
  replaceFiles(path: string, files: Files): void {
    this.createDirectory(path)
    this.list(path).clear()
    for (const [name, content] of Object.entries(files)) this.write(join(path, name), content)
  }

  *walkDirectories(path = '/'): Generator<{ readonly path: string; readonly directory: Inode }> {
    yield { path, directory: this.get(path) }
    for (const [name, { entries }] of this.list(path)) if (entries) yield* this.walkDirectories(join(path, name))
  }

  #allocate(entries: Inode['entries']): Inode {
    this.#inodeCount += 1
    return { number: this.#inodeCount, birthMs: Date.now(), modifiedMs: Date.now(), content: '', entries }
  }
}
