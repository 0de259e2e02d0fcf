/** Unpacks Debian 13's Compose into the cache and prints the program's path. `.ci/install` calls it. */
import { join } from 'node:path'
import { type Packages, rootOf, unpack } from '../support/lab/debian-packages.ts'

const COMPOSE: Packages = { name: 'compose-trixie', suite: 'trixie', packages: ['docker-compose'] }

unpack(COMPOSE)
console.log(join(rootOf(COMPOSE), 'usr/libexec/docker/cli-plugins/docker-compose'))
