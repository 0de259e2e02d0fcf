/** Copies Flotilla itself into an image. */
import { existsSync } from 'node:fs'
import { cp, mkdir, readdir, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { installationRoot } from '../../../lib/os/installation.ts'
import { runTool, type ToolContext } from '../tools.ts'

const LIB = 'usr/lib/flotilla'

export type ProgramSource = { readonly kind: 'deb' | 'installed' | 'checkout'; readonly path: string }

export function findProgram(deb: string | undefined): ProgramSource {
  if (deb !== undefined) {
    if (!existsSync(deb)) throw new Error(`cannot read ${deb}: no such file or directory`)
    return { kind: 'deb', path: resolve(deb) }
  }
  const root = installationRoot()
  if (existsSync(join(root, 'node'))) return { kind: 'installed', path: root }
  if (existsSync(join(root, 'bin/scripts/package.sh'))) return { kind: 'checkout', path: root }
  throw new Error('this installation does not include Node.js: pass the .deb from "npm run package" with --package')
}

/** Installs the files that the Debian package has. `work` is a directory for temporary files. */
export async function installProgram(tree: string, source: ProgramSource, work: string, context: ToolContext) {
  const lib = source.kind === 'installed' ? source.path : await unpack(source, work, context)
  await runTool(['cp', '-rTL', '--preserve=mode,timestamps', lib, join(tree, LIB)], context)
  await symlink('../lib/flotilla/flotilla', join(tree, 'usr/bin/flotilla'))
  // The packages of all releases have this directory.
  const units = join(lib, 'manifests/install')
  for (const name of await readdir(units))
    if (name.endsWith('.service')) await cp(join(units, name), join(tree, 'usr/lib/systemd/system', name))
}

async function unpack({ kind, path }: ProgramSource, work: string, context: ToolContext): Promise<string> {
  const out = join(work, 'package')
  await mkdir(out)
  let deb = path
  if (kind === 'checkout') {
    const { PACKAGE_NODE = process.execPath, NODE_LICENSE } = context.env
    const env = { OUT: out, TMPDIR: out, FAST: '1', PACKAGE_NODE, NODE_LICENSE }
    const files = await runTool(['bash', join(path, 'bin/scripts/package.sh')], context, { env, what: 'packaging' })
    deb = files.split('\n').find((file) => file.endsWith('.deb')) ?? ''
  }
  await runTool(['dpkg-deb', '--extract', deb, join(out, 'root')], context)
  if (!existsSync(join(out, 'root', LIB, 'flotilla'))) throw new Error(`${deb} is not a package of Flotilla`)
  return join(out, 'root', LIB)
}
