// deadline: 900 s
/** The pod network with the host's Docker, under ufw and firewalld. */
import { podNetwork } from '../suites/pod-network.ts'
import { FIREWALLS, overlayPackages } from '../support/lab/debian-packages.ts'

overlayPackages(FIREWALLS)
podNetwork({ dropsDirectAccess: false })
