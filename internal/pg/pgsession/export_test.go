package pgsession

var RefuseBalancer = refuseBalancer
