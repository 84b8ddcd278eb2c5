"""An application on two linked clusters, through outages, drills, restores, failovers and reversals."""
