"""An application on two linked clusters, through outages, early clients, restores, failovers and reversals."""
