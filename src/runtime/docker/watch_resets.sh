code=9 turn=0
wait
while [ $turn -lt "$turns" ] && [ $code != 10 ]; do
    while read -r of _ _ _ _ _ _ _ _ _ _ _ _ _ resets _; do
        case $of in Tcp:) sent=$resets ;; esac
    done </proc/net/snmp
    case $sent in '' | *[!0-9]*) code=9 ;; 0) code=11 ;; *) code=10 ;; esac
    turn=$((turn + 1))
    [ $code = 10 ] || sleep 0.05
done
exit $code
