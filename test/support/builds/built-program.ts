import { join } from 'node:path'
import { bundle } from './bundle.ts'

const ROOT = join(import.meta.dirname, '../../..')
const built = new Map<string, Promise<string>>()

async function build(source: string): Promise<string> {
  const created = await bundle(ROOT, [source])
  process.once('exit', () => created[Symbol.dispose]())
  const program = created.programOf(source)
  if (program === undefined) throw new Error(`${source} cannot be bundled: npm run check says why`)
  return program
}

/** Bundles a TypeScript test program for fast startup. The bundle is cached until this process exits. */
export function buildTestProgram(source: string): Promise<string> {
  const program = built.get(source) ?? build(source)
  built.set(source, program)
  return program
}
