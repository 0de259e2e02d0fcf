import { existsSync, renameSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { bundle, nameOf } from './bundle.ts'

const ROOT = join(import.meta.dirname, '../../..')
const built = new Map<string, Promise<string>>()

async function build(source: string): Promise<string> {
  const created = await bundle(ROOT, [source])
  process.once('exit', () => created[Symbol.dispose]())
  const program = created.programOf(source)
  if (program === undefined) throw new Error(`${source} cannot be bundled: npm run check says why`)
  return program
}

async function buildShared(source: string, programs: string): Promise<string> {
  const directory = join(programs, nameOf(source))
  if (!existsSync(directory)) {
    const program = await build(source)
    try {
      renameSync(dirname(program), directory)
    } catch (error) {
      // Another test file may have built the same program meanwhile.
      if (!existsSync(directory)) throw error
    }
  }
  return join(directory, `${nameOf(source)}.mjs`)
}

/** Bundles a TypeScript test program for fast startup, once per test run or, without the runner, per process. */
export function buildTestProgram(source: string): Promise<string> {
  const programs = process.env.FLOTILLA_TEST_PROGRAMS
  const program = built.get(source) ?? (programs ? buildShared(source, programs) : build(source))
  built.set(source, program)
  return program
}
