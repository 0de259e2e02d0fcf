#!/usr/bin/env node
/** Entry point of the `flotilla` command. */
import { findBundle } from './precompiled/bundles.ts'
import { runBundle } from './precompiled/load.ts'

const bundle = findBundle(process.argv.slice(2))
if (bundle === undefined) await import('./main.ts')
else runBundle(import.meta.dirname, bundle)
