#!/bin/sh
# After an installation nothing runs yet: the bridge needs a configuration first. After an upgrade the new program takes over.
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	systemctl try-restart tidegate.service tidegate-monitor.service 'tidegate-deliver@*.service'
fi
