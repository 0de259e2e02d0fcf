/**
 * Translates stack traces from bundles to sources. Node's `--enable-source-maps` would load every map at startup, even
 * in a process that prints no trace.
 */
import { existsSync, readFileSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { dirname, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

const POSITION = /(file:\/\/\/[^\s:]{1,500}\.mjs):(\d{1,9}):(\d{1,9})/g

function readMap(path: string): SourceMap | undefined {
  return existsSync(path) ? new SourceMap(JSON.parse(readFileSync(path, 'utf8'))) : undefined
}

/** Positions in files without a source map stay as they are. */
export function withSourcePositions(output: string): string {
  const maps = new Map<string, SourceMap | undefined>()
  return output.replaceAll(POSITION, (position, url: string, line: string, column: string) => {
    const path = `${fileURLToPath(url)}.map`
    if (!maps.has(path)) maps.set(path, readMap(path))
    const entry = maps.get(path)?.findEntry(Number(line) - 1, Number(column) - 1)
    if (entry === undefined || !('originalSource' in entry)) return position
    return `${resolve(dirname(path), entry.originalSource)}:${entry.originalLine + 1}:${entry.originalColumn + 1}`
  })
}
