#!/usr/bin/env node
/** Entry point of the `flotilla` command. It runs bin/main.ts from the modules that the build has put next to it. */
import { runProgram } from './loader/run.ts'

runProgram(import.meta.dirname)
