import { rejectUnmodeled } from '../runtime/kernel.ts'

/** Returns the exports of a built-in module, in which a function without a model fails the run. */
export function restrict(moduleName: string, original: object, model: object): object {
  const restricted: Record<string, unknown> = {}
  for (const [name, value] of Object.entries(original))
    restricted[name] = name === 'constants' ? value : () => rejectUnmodeled(`${name} of ${moduleName}`)
  return { ...restricted, ...model }
}
