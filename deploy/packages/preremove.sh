#!/bin/sh
# dpkg calls this with "remove" or "upgrade", rpm with the number of versions that remain.
set -e
if [ -d /run/systemd/system ] && { [ "$1" = remove ] || [ "$1" = 0 ]; }; then
	systemctl disable --now tidegate.service tidegate-monitor.service tidegate-maintain.timer
	# Only stop takes a pattern, and only disable a template.
	systemctl stop 'tidegate-deliver@*.service'
	systemctl disable tidegate-deliver@.service
fi
