// deadline: 900 s
/** The pod network with the newest Docker that Debian has, also under ufw and firewalld. */
import { podNetwork } from '../suites/pod-network.ts'
import { FIREWALLS, NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'

overlayPackages(NEWEST_DOCKER, FIREWALLS)
podNetwork({ dropsDirectAccess: true })
